"""What `weave launch` does for --encrypt and --join, and for a host that has a stored secret.

The secret reaches the router in the same way as a password. It is also kept in the state directory, so that
later launches need no option, until `weave reset`.
"""

from __future__ import annotations

import base64
import os
import socket
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from weave_cli.base.connection_failures import FailureCode
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import RouterError, UsageError
from weave_cli.base.host_files import on_host
from weave_cli.base.interrupts import undone_by
from weave_cli.base.names import MESH_PORT
from weave_cli.base.password_file import split_passwords
from weave_cli.base.reporter import Reporter
from weave_cli.base.secret_files import MEMBERS_FILE, NETWORK_FILE, read_secret_file, write_secret_file
from weave_cli.base.settings import Settings
from weave_cli.cli.launch.join import NotJoinedError, wait_until_joined
from weave_cli.cli.launch.passwords import choose_password
from weave_cli.deploy import own_containers, services
from weave_cli.deploy.launch_options import LaunchOptions
from weave_cli.deploy.service_units import SERVICE_STATE
from weave_cli.deploy.status import read_report
from weave_cli.engine.client import Docker
from weave_cli.net.join_token import Token
from weave_cli.router_api.report.connections import find_failure, find_peer
from weave_cli.router_api.sync import RouterClient

if TYPE_CHECKING:
    from weave_cli.cli.members.join_client import JoinClient

_SECRET_SIZE: Final = 32
_CONNECT_S: Final = 30.0
#: How long a member that starts with a token waits to learn whether it was revoked in the meantime.
_VERDICT_S: Final = 10.0
_POLL_S: Final = 0.2
_RESET_FIRST: Final = "To join with this token, first run 'weave reset'."
#: Options that a new host gets from its inviter: those that must be equal, and those that it may override.
_EQUAL: Final = ("--ipalloc-range", "--port", "--dns-domain", "--ipv6", "--ipv6-subnet")
_ADOPTED: Final = (*_EQUAL, "--ipalloc-default-subnet", "--mtu")


class Enrolment:
    """The steps, in order: `is_member`, `prepare`, `redeem`, `stored` around the start, and `confirm`."""

    def __init__(self, client: Docker, settings: Settings, token: Token | None, reporter: Reporter) -> None:
        self._client = client
        self._settings = settings
        self._token = token
        self._reporter = reporter
        self._joining: JoinClient | None = None
        #: The files to write, by name.
        self._files: dict[str, Mapping[str, Any]] = {}
        self.password: bytes | None = None
        """For a host that joins, it is empty until `redeem`."""

    def is_member(self) -> bool:
        """Whether there is a token, and this host already belongs to its network."""
        return self._token is not None and self._token.inviter in self._read(MEMBERS_FILE).get("trusted", ())

    def prepare(self, options: LaunchOptions) -> LaunchOptions:
        """Choose the password, and return the options with those of the network. Changes nothing."""
        network = self._read(NETWORK_FILE, "password")
        if self._token is not None and not network:
            return self._ask_inviter(self._token, options)
        if self._token is not None and not self.is_member():
            raise UsageError(
                "this host already has the secret of another network, or was revoked",
                hint=f"{_RESET_FIRST} To stay, run 'weave launch'.",
                code=Code.OTHER_NETWORK,
            )
        self.password = choose_password(options, self._settings, self._reporter)
        if network:
            self._use_stored(network)
            if "options" in network and not options.peers:  # it has joined, so it must not start a mesh
                return self._adopt({**network["options"], "--resume": True}, options)
            return self._adopt(network.get("options", {}), options)
        if options.encrypt and self.password is None:
            if options.peers:
                raise UsageError(
                    "--encrypt starts a new network, whose secret no peer has",
                    hint="Omit the peers, or use the command that 'weave invite' prints on one of them.",
                )
            self.password = base64.b64encode(os.urandom(_SECRET_SIZE))
            self._files[NETWORK_FILE] = {"password": self.password.hex()}
        return options

    def redeem(self) -> None:
        """Use the token, if this host is joining. Call this after all checks."""
        if self._token is not None and self._joining is not None:
            grant = self._joining.redeem()
            self.password = bytes.fromhex(grant["password"])
            self._files[NETWORK_FILE] = {**self._files[NETWORK_FILE], "password": grant["password"]}
            own = self._read_membership()
            self._files[MEMBERS_FILE] = {
                **{field: own[field] for field in ("name", "invitations") if field in own},
                "key": self._joining.key.seed.hex(),
                "secret": grant["secret"],
                "records": sorted({*grant["records"], *own.get("records", ())}),
                # So that the join can be repeated if this command is killed before the router starts.
                "trusted": [self._token.inviter],
            }

    @contextmanager
    def stored(self) -> Iterator[None]:
        """Write the new secret, and restore the former state if the launch fails."""
        if not self._files:
            yield
            return
        former = {name: self._read(name) for name in (NETWORK_FILE, MEMBERS_FILE)}
        existing = self._find_directory()
        directory = existing or on_host(
            own_containers.ensure_volume(self._client, self._settings.state_volume)
        )

        def undo() -> None:
            for name, document in former.items():
                write_secret_file(directory / name, document)
            if existing is None:
                own_containers.remove_volume(self._client, self._settings.state_volume)

        with undone_by(undo):
            directory.mkdir(mode=0o700, exist_ok=True)
            for name, document in self._files.items():
                write_secret_file(directory / name, document)
            yield
        if self._joining is not None:
            self._joining.finish()

    def confirm(self) -> None:
        """If this host is joining, wait until its router is connected to the inviter."""
        if self._joining is None:
            if self._token is not None:
                self.check_not_revoked(_VERDICT_S)
            return
        api, inviter = RouterClient(self._settings.http_address), self._joining.address
        try:
            wait_until_joined(
                api, [inviter], port=0, limit_s=_CONNECT_S, reporter=self._reporter, needs_ring=False
            )
        except NotJoinedError as error:
            raise RouterError(
                f"cannot connect to the inviter at {inviter}: {'; '.join(error.missing.values())}",
                hint="Check its TCP and UDP ports with 'weave doctor' there, then repeat this command.",
                code=Code.JOIN_FAILED,
            ) from error

    def check_not_revoked(self, limit_s: float = 0.0) -> None:
        """Raise if the network refuses this host, whose files do not show a revocation that it has missed.

        limit_s: how long to wait for a connection. A host that reaches no other one counts as a member.
        """
        deadline = time.monotonic() + limit_s
        while (router := read_report(self._settings)["Router"]).get("IsAdmitted", True):
            if any(map(find_peer, router["Connections"])):
                return
            if time.monotonic() >= deadline:
                if FailureCode.NOT_ADMITTED in (find_failure(entry).code for entry in router["Connections"]):
                    break
                return
            time.sleep(_POLL_S)
        raise RouterError("this host is no longer a member", hint=_RESET_FIRST, code=Code.OTHER_NETWORK)

    def _ask_inviter(self, token: Token, options: LaunchOptions) -> LaunchOptions:
        from weave_cli.cli.members.join_client import JoinClient  # loads the cryptography library

        self._reporter.progress("contacting the inviter")
        nickname = options.get("--nickname") or socket.gethostname()
        key_seed = bytes.fromhex(self._read_membership().get("key", ""))
        self._joining = JoinClient(token, nickname, options.get("--host"), key_seed)
        shared = self._joining.read_options()
        given = dict(options.daemon_values)
        if self._settings.port != MESH_PORT:
            given.setdefault("--port", self._settings.port)
        for flag in _EQUAL:
            ours, theirs = given.get(flag), shared.get(flag)
            source = flag if options.has(flag) else "WEAVE_PORT"
            if ours is not None and str(ours).removesuffix(".") != str(theirs):
                raise UsageError(
                    f"{source} must be the same on all hosts, but the inviter has {theirs or 'none'}",
                    hint=f"Omit {source}: --join sets it.",
                    code=Code.OTHER_NETWORK,
                )
        adopted = {flag: shared[flag] for flag in _ADOPTED if shared.get(flag) is not None}
        self.password, self._files[NETWORK_FILE] = b"", {"options": adopted}
        values = {flag: value for flag, value in options.daemon_values.items() if flag != "--resume"}
        return self._adopt(
            adopted, replace(options, daemon_values=values, peers=(self._joining.address, *options.peers))
        )

    def _adopt(self, defaults: Mapping[str, str | int], options: LaunchOptions) -> LaunchOptions:
        values = dict(defaults)
        if self._settings.mtu_bytes is not None:  # the option would override WEAVE_MTU
            values.pop("--mtu", None)
        return replace(options, daemon_values={**values, **options.daemon_values})

    def _use_stored(self, network: Mapping[str, Any]) -> None:
        """A password replaces the stored one only in a password change, which also gives the old one."""
        if self.password is None:
            self.password = bytes.fromhex(network["password"])
            return
        new, old = split_passwords(self.password)
        if network["password"] not in (new.hex(), (old or b"").hex()):
            raise UsageError(
                "this host has the secret of an encrypted network, which is not this password",
                hint="Launch without a password, or leave that network with 'weave reset'.",
                code=Code.OTHER_NETWORK,
            )
        self._files[NETWORK_FILE] = {**network, "password": new.hex()}

    def _read_membership(self) -> dict[str, Any]:
        """A member that was launched with a password needs the token for the secret, but keeps its key."""
        return self._read(MEMBERS_FILE, "key") if self.is_member() else {}

    def _read(self, name: str, *required: str) -> dict[str, Any]:
        directory = self._find_directory()
        return {} if directory is None else read_secret_file(directory / name, *required)

    def _find_directory(self) -> Path | None:
        """The router's state directory; None if its volume does not exist yet."""
        if services.are_installed():
            return on_host(SERVICE_STATE)
        path = own_containers.find_volume(self._client, self._settings.state_volume)
        return None if path is None else on_host(path)
