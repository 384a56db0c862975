"""Chooses the secret of a launch, joins with a token, and keeps a member in its mesh.

The secret reaches the router in the same way as a password. A member has a second copy in network.json, from
which a lost configuration is recovered.

A member does not join again: `--join` only starts its stopped daemons, and tries the token's addresses if the
host is not connected. A stopped host that was launched with a password instead of a token needs an unexpired
token; `--resume` starts it without one.
"""

from __future__ import annotations

import base64
import os
import random
import re
import socket
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import StoreError, UsageError, WeaveError
from weave_cli.base.host_files import on_host
from weave_cli.base.host_port import host_of
from weave_cli.base.password_file import split_passwords
from weave_cli.base.peer_names import format_peer_name, parse_peer_name
from weave_cli.base.reporter import Reporter
from weave_cli.base.secret_files import (
    MEMBERS_FILE,
    NETWORK_FILE,
    DamagedFileError,
    describe_damage,
    digest_password,
    read_secret_file,
    write_secret_file,
)
from weave_cli.base.settings import Settings
from weave_cli.deploy import own_containers
from weave_cli.deploy.config import flags
from weave_cli.deploy.config.host_config import CONFIG_FILE, HostConfig, read_config, write_config
from weave_cli.deploy.config.launch_options import LaunchOptions
from weave_cli.deploy.config.stored_limit import list_only_networks
from weave_cli.deploy.config.values import (
    INHERITED,
    MESH_WIDE,
    PROTECTIONS,
    Values,
    are_valid,
    collect_values,
    describe_value,
    list_changed,
)
from weave_cli.deploy.state_files import find_members_file, find_state_directory, has_state
from weave_cli.engine.connection.client import Docker
from weave_cli.host.system.identity import choose_peer_name
from weave_cli.lifecycle.membership import admission
from weave_cli.lifecycle.membership.join_client import JoinClient
from weave_cli.lifecycle.membership.overlay_warning import warn_without_overlay
from weave_cli.lifecycle.membership.passwords import check_not_blank, choose_password
from weave_cli.net.join_advice import (
    RESET_COST,
    advise_on_joining,
    advise_on_reinstalled_inviter,
    advise_on_token,
)
from weave_cli.net.join_token import Token
from weave_cli.router_api.sync import RouterClient

_SECRET_SIZE: Final = 32
#: That many bytes in Base64.
_GENERATED: Final = re.compile(rb"[A-Za-z0-9+/]{43}=")
_LEAVE: Final = f"{RESET_COST} To leave that mesh, run 'weave reset'."
_WAY_BACK: Final = (
    f"To return to the mesh, run 'weave invite' on another member, and the printed command here.\n{_LEAVE}"
)
TURN_ENCRYPTION_OFF: Final = (
    "Without encryption, any machine with a private address can join."
    " To turn it off, run 'weave relaunch --unset password'."
)


class Enrolment:
    """Sets up this host's membership of an encrypted mesh during a launch.

    The steps, in order: `prepare`, `redeem`, `store_key` while no router runs, `confirm`, and `finish`.
    """

    def __init__(
        self, client: Docker, settings: Settings, options: LaunchOptions, reporter: Reporter
    ) -> None:
        self._client = client
        self._settings = settings
        self._options = options
        self._token = options.token
        self._reporter = reporter
        self._joining: JoinClient | None = None
        #: The new content of members.json; empty to keep the file.
        self._members: Mapping[str, Any] = {}
        self._previous_members: Mapping[str, Any] | None = None
        #: Whether a member that has lost its key leaves its mesh for a new one.
        self.starts_new_mesh = False

    @property
    def changes_key(self) -> bool:
        return self.is_joining or bool(self._members)

    @property
    def is_joining(self) -> bool:
        return self._joining is not None

    def is_member(self) -> bool:
        """Whether there is a token, and this host already belongs to its mesh."""
        return self._token is not None and self._token.inviter in self._read_members().get("trusted", ())

    def prepare(self, old: HostConfig, new: HostConfig, *, keeps_stored: bool, is_launch: bool) -> HostConfig:
        """Return `new` with its password and the mesh's options. Changes nothing.

        The password of a host that joins is empty until `redeem`.
        is_launch: the command is a launch, which accepts more than `weave relaunch` does.
        """
        if self._token is not None and not (old.is_member and self._read_members()):
            return self._ask_inviter(self._token, new)
        options = self._options
        is_unset = "--password" in self._options.unset
        password = None
        if options.has_password or not is_unset:
            password = choose_password(options, self._settings, self._reporter)
        if password is not None:
            check_not_blank(password, old.password)
        if old.is_member and not self._read_members():
            return self._replace_lost_key(old, new, password, is_launch=is_launch)
        if old.is_member:
            return self._prepare_member(old, new, password, is_launch=is_launch)
        if options.password == "" and old.password and not (is_unset or options.encrypt):
            raise UsageError(
                "--password is empty, but this host has a password",
                hint=f"Omit it to keep the password.\n{TURN_ENCRYPTION_OFF}",
                code=Code.BAD_PASSWORD,
            )
        if password is None and not is_unset:
            password = old.password if keeps_stored or not options.encrypt else None
            if "router" not in old.daemons and "check" in self._read_members():
                raise StoreError(
                    "this host was in an encrypted mesh, but its secret is not stored",
                    hint=f"If the mesh has a password, give it with --password-file.\n{_WAY_BACK}",
                    code=Code.SECRET_LOST,
                )
        if options.encrypt:
            password = password or self._generate_secret()
            if not self._read_members():  # without a key, a killed launch would look like a lost volume
                self._members = {"key": os.urandom(_SECRET_SIZE).hex()}
        if password is None:
            self._check_empty_secrets(old)
        return replace(new, password=password, is_member=options.encrypt)

    def _generate_secret(self) -> bytes:
        if self._options.peers:
            raise UsageError(
                "--encrypt starts a new mesh, whose secret no peer has",
                hint="Omit the peers, or use the command that 'weave invite' prints on one of them.",
            )
        return base64.b64encode(os.urandom(_SECRET_SIZE))

    def _check_empty_secrets(self, old: HostConfig) -> None:
        """Refuse to start unencrypted because of an empty value, which usually means that a look-up failed.

        A host that already runs without a password must still start, for example from a script at boot.
        """
        if self._settings.join == "":
            raise UsageError(
                "WEAVE_JOIN is set, but empty",
                hint="Set it to a token from 'weave invite', or unset it to start an unencrypted mesh.",
                code=Code.BAD_TOKEN,
            )
        if "" not in (self._options.password, self._settings.password):
            return
        source = "--password" if self._options.password == "" else "WEAVE_PASSWORD"
        if "router" not in old.daemons:
            remedy = "omit" if self._options.password == "" else "unset"
            raise UsageError(
                f"{source} is set, but empty",
                hint=f"Set it to the mesh's password, or {remedy} it to start an unencrypted mesh.",
                code=Code.BAD_PASSWORD,
            )
        warning = f"WARNING: {source} is set, but empty, so traffic is not encrypted."
        self._reporter.notice(warning, NoticeCode.IGNORED)

    def _replace_lost_key(
        self, old: HostConfig, new: HostConfig, password: bytes | None, *, is_launch: bool
    ) -> HostConfig:
        """Never reuse the stored secret: without the list of members, it would admit revoked hosts again."""
        loss = "this host is a member of an encrypted mesh, but has lost its key and its list of members"
        if not (is_launch and (self._options.encrypt or password)):
            raise StoreError(loss, hint=_WAY_BACK, code=Code.SECRET_LOST)
        self._members = {"key": os.urandom(_SECRET_SIZE).hex()}
        joining = advise_on_joining(list_only_networks(new))
        if password is not None and _includes(password, old):
            self._reporter.notice(
                f"WARNING: {loss}. It now admits all hosts that have the given password.\n"
                f"{RESET_COST} If a host was ever revoked, run {joining}."
            )
            return replace(new, password=password)
        new = replace(new, password=password or self._generate_secret(), peers=self._options.peers)
        self.starts_new_mesh = True
        self._reporter.notice(
            f"WARNING: {loss}. It now starts a new mesh with a secret that its former peers lack.\n"
            f"{RESET_COST} To return to them instead, run {joining}.",
            NoticeCode.OPTION_DROPPED,
        )
        return new

    def _prepare_member(
        self, old: HostConfig, new: HostConfig, password: bytes | None, *, is_launch: bool
    ) -> HostConfig:
        if self._token is not None and not self.is_member():
            raise UsageError(
                "this host already has the secret of another mesh, or was revoked",
                hint=self._advise_on_other_mesh(self._token, new),
                code=Code.OTHER_NETWORK,
            )
        if "--password" in self._options.unset:
            raise UsageError(
                "a member of an encrypted mesh cannot run without its secret",
                hint=_LEAVE,
                code=Code.OTHER_NETWORK,
            )
        if self._token and self._token.addresses and not new.peers:  # it would not look for its mesh
            address = self._token.addresses[0]
            with suppress(WeaveError):
                address = self._make_client(self._token, new).locate()
            new = replace(new, peers=(address,))
        if password is None:
            self.check_stored_password(old)
            return replace(new, password=old.password)
        if self._includes_current(password, old):  # a password change also gives the old one
            return replace(new, password=password)
        # A generated secret exists nowhere else, so it is never replaced.
        if not (is_launch and self._options.encrypt) or _GENERATED.fullmatch(old.password or b""):
            raise UsageError(
                "this host has the secret of an encrypted mesh, which is not this password",
                hint=f"Launch without a password.\n{_LEAVE}",
                code=Code.OTHER_NETWORK,
            )
        warning = (
            "WARNING: the password of the last launch was replaced. Hosts that still use it are cut off."
        )
        self._reporter.notice(warning, NoticeCode.OPTION_DROPPED)
        return replace(new, password=password)

    def _advise_on_other_mesh(self, token: Token, config: HostConfig) -> str:
        """Put the remedy that keeps this host's mesh first."""
        stay = "To stay in its mesh, run 'weave relaunch'."
        has_other_members = len(self._read_members().get("trusted", ())) > 1
        if has_other_members and token.addresses:
            stay += f"\n{advise_on_reinstalled_inviter(host_of(token.addresses[0]))}"
        steps = advise_on_token(list_only_networks(config))
        return f"{stay}\n{RESET_COST} To join with this token, first run {steps}."

    def check_stored_password(self, config: HostConfig) -> None:
        """Refuse an edited or restored file with which a member's router would discard its key."""
        if config.is_member and not self._includes_current(config.password or b"", config):
            raise UsageError(
                f"the password in {CONFIG_FILE} is not the one that this member last used",
                hint="If the file is from before a password change, give the current password:"
                " weave relaunch --password-file FILE",
                code=Code.OTHER_NETWORK,
            )

    def _includes_current(self, passwords: bytes, stored: HostConfig) -> bool:
        """Whether a password file includes the password of the last launch, or that of the host's key."""
        members = self._read_members()
        if "check" not in members:  # no router has used this key yet
            return _includes(passwords, stored)
        launched = self._read_network().get("password")
        return any(
            password.hex() == launched or digest_password(members["key"], password) == members["check"]
            for password in filter(None, split_passwords(passwords))
        )

    def read_shared_options(self, stored: HostConfig) -> Values:
        """Return the mesh-wide options of a member's last launch; the configuration may have been edited."""
        options: Any = self._read_network().get("options")
        return dict(options) if are_valid("router", options) else stored.values("router")

    def has_revocations(self) -> bool:
        return bool(self._read_members().get("secret"))

    def _check_not_a_clone(self, config: HostConfig, inviter: object) -> None:
        """Refuse the inviter's peer name before the token is used, so that no absent member is listed."""
        if has_state(find_state_directory(self._client, self._settings)):
            return  # only the router knows its stored name
        given = config.get("router", flags.NAME)
        name = parse_peer_name(given) if given else choose_peer_name(random.Random(), root=on_host("/"))
        if format_peer_name(name) == inviter:
            raise admission.describe_clone("the inviter")

    def _ask_inviter(self, token: Token, config: HostConfig) -> HostConfig:
        if token.dial:
            self._reporter.notice(f"Waiting for the inviter to connect to this host at {token.dial.address}.")
        self._reporter.progress("waiting for the inviter" if token.dial else "contacting the inviter")
        self._joining = self._make_client(token, config)
        offered = self._joining.read_options()
        self._check_not_a_clone(config, self._joining.peer_name)
        shared = {flag: offered[flag] for flag in INHERITED if offered.get(flag) is not None}
        if not are_valid("router", shared):
            raise UsageError("the inviter sent invalid options", code=Code.PROTOCOL)
        given = collect_values(self._options, self._settings)
        if self._options.get(flags.PORT) is None and flags.PORT not in list_changed({}, given):
            given = {flag: value for flag, value in given.items() if flag != flags.PORT}  # WEAVE_PORT=6783
        for flag in MESH_WIDE:
            if flag in given and flag in list_changed(given, shared):
                source = flag if flag in self._options.daemon_values else "WEAVE_PORT"
                theirs = describe_value(shared.get(flag))
                raise UsageError(
                    f"{source} must be the same on all hosts, but the inviter has {theirs}",
                    hint=f"Omit {source}: --join sets it.",
                    code=Code.OTHER_NETWORK,
                )
        own = {flag: value for flag, value in config.values("router").items() if flag not in MESH_WIDE}
        return replace(
            config.with_values("router", {**shared, **own}),
            peers=self._options.peers if token.dial else (self._joining.address, *self._options.peers),
            password=b"",
            is_member=True,
        )

    def _make_client(self, token: Token, config: HostConfig) -> JoinClient:
        nickname = config.get("router", flags.NICKNAME) or socket.gethostname()
        key_seed = bytes.fromhex(self._read_membership().get("key", ""))
        return JoinClient(token, nickname, config.get("router", flags.HOST), key_seed)

    def redeem(self, config: HostConfig) -> HostConfig:
        """Use the token, if this host is joining. Call this after all checks."""
        if self._token is None or self._joining is None:
            return config
        if self._token.dial:
            self._reporter.progress("waiting for the inviter")
        grant = self._joining.redeem()
        own = self._read_membership()
        self._members = {
            **{field: own[field] for field in ("name", "invitations") if field in own},
            "key": self._joining.key.seed.hex(),
            "secret": grant["secret"],
            "records": sorted({*grant["records"], *own.get("records", ())}),
            # So that the join can be repeated if this command is killed before the router starts.
            "trusted": [self._token.inviter],
            "is_dialled": self._token.dial is not None,
        }
        return replace(config, password=bytes.fromhex(grant["password"]))

    def store_key(self, config: HostConfig) -> None:
        """Write a new members.json, such that the old configuration still works if the command is killed."""
        if not self._members or config.password is None:
            return
        if self.starts_new_mesh and (stored := read_config()):  # the old secret must never meet the new list
            write_config(replace(stored, password=config.password, peers=config.peers))
        document = dict(self._members)
        self._previous_members = previous = self._read_members()
        if "check" in previous:  # the router chooses the part that belongs to its password
            document["check"] = digest_password(document["key"], split_passwords(config.password)[0])
            document["previous"] = {key: value for key, value in previous.items() if key != "previous"}
        write_secret_file(self._ensure_directory() / MEMBERS_FILE, document)

    def restore_key(self) -> None:
        if self._previous_members is not None:
            write_secret_file(self._ensure_directory() / MEMBERS_FILE, self._previous_members)

    def _ensure_directory(self) -> Path:
        existing = find_state_directory(self._client, self._settings)
        return existing or on_host(own_containers.ensure_volume(self._client, self._settings.state_volume))

    def finish(self, config: HostConfig) -> None:
        """Update a member's network.json. This comes last, because that file makes a host a member."""
        if config.is_member and config.password is not None:
            kept = (*INHERITED, *PROTECTIONS)  # a lost configuration must not open the host
            shared = {flag: value for flag, value in config.values("router").items() if flag in kept}
            network = {"password": split_passwords(config.password)[0].hex(), "options": shared}
            if self._read_network() != network:
                write_secret_file(self._ensure_directory() / NETWORK_FILE, network)
        if self._joining is not None:
            self._joining.finish()

    def confirm(self, config: HostConfig) -> None:
        """Check that the mesh admits the running router."""
        api = RouterClient(config.router_settings(self._settings).http_address)
        dial = self._token.dial if self._token else None
        if dial and self._joining is not None:
            admission.wait_until_dialled(api, self._joining.peer_name, self._reporter)
        elif dial:
            admission.expect_reconnection(api, dial.address, self._reporter)
        elif self._joining is not None:
            admission.wait_for_inviter(api, self._joining.address, self._reporter)
        elif self._token is not None:
            admission.reconnect(api, self._make_client(self._token, config), self._reporter)
        elif config.password is not None:
            admission.warn_if_revoked(api, self._reporter)
        if self._token is not None:
            warn_without_overlay(api, self._reporter)

    def _read_membership(self) -> dict[str, Any]:
        """Return the stored membership if this host already belongs to the token's mesh.

        A member that was launched with a password needs the token for the secret, but keeps its key.
        """
        return self._read_members() if self.is_member() else {}

    def _read_network(self) -> dict[str, Any]:
        if directory := find_state_directory(self._client, self._settings):
            with suppress(DamagedFileError):
                return read_secret_file(directory / NETWORK_FILE)
        return {}

    def _read_members(self) -> dict[str, Any]:
        if (directory := find_state_directory(self._client, self._settings)) is None:
            return {}
        path = find_members_file(directory)
        members = read_secret_file(path, "key")
        with suppress(TypeError, ValueError):
            texts = [*members.get("trusted", ()), *members.get("records", ())]
            if not members or (
                len(bytes.fromhex(members["key"])) == _SECRET_SIZE
                and all(isinstance(text, str) for text in texts)
            ):
                return members
        raise describe_damage(path)


def _includes(passwords: bytes, config: HostConfig) -> bool:
    """Whether the content of a password file includes the stored password."""
    return split_passwords(config.password or b"")[0] in split_passwords(passwords)
