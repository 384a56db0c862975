"""What a launch stores, and exchanges with an inviter."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any
from unittest.mock import MagicMock, Mock, patch

from tests.unit.formats.format import NOW, TWO, Format, json_file, with_mocks
from weave_cli.base.host_files import on_host
from weave_cli.deploy import container_copies
from weave_cli.deploy.config import lost_options as config_recovery
from weave_cli.deploy.config.host_config import HostConfig
from weave_cli.deploy.helper import resume_container
from weave_cli.lifecycle.membership import enrolment
from weave_cli.lifecycle.membership.join_client import JoinClient
from weave_cli.net.join_token import Token
from weave_cli.router.members.inviter import Inviter
from weave_cli.router.options import parse_options

_TOKEN = Token(inviter="ab" * 32, secret=bytes(range(16)), expires=int(NOW), addresses=("host1:6783",))
_INVITER_OPTIONS = [
    "--ipalloc-range=10.32.0.0/12",
    "--ipalloc-default-subnet=10.32.0.0/16",
    "--port=7000",
    "--dns-domain=mesh.example",
    "--ipv6-subnet=fd00::/64",
    "--mtu=1400",
]
_SHARED_OPTIONS = {
    "--ipalloc-range": "10.32.0.0/12",
    "--ipalloc-default-subnet": "10.32.0.0/16",
    "--port": 7000,
    "--dns-domain": "mesh.example",
    "--ipv6": True,
    "--ipv6-subnet": "fd00::/64",
    "--mtu": 1400,
}


def _save_network(config: HostConfig) -> None:
    with patch.object(enrolment, "find_state_directory", return_value=on_host("/")):
        with_mocks(enrolment.Enrolment).finish(config)


def _load_network() -> HostConfig:
    with patch.object(config_recovery, "find_state_directory", return_value=on_host("/")):
        return config_recovery._add_network_file(Mock(), Mock(), HostConfig())


def _open_client() -> JoinClient:
    return JoinClient(_TOKEN, "host2", None, b"")


def _save_seed(_: str) -> None:
    with patch("os.urandom", lambda size: bytes(range(size))):
        client = _open_client()
    with patch.object(client, "_ask"):
        client.redeem()


def _answer_join(*, redeem: bool) -> Any:
    inviter = MagicMock(_password=b"password")
    inviter._roster = MagicMock(secret=b"secret", texts=lambda: ["a record"])
    inviter._invitations.use.return_value = None
    inviter._context.name = TWO
    inviter._context.options = parse_options(_INVITER_OPTIONS)
    inviter._list_shared_options = lambda: Inviter._list_shared_options(inviter)
    return Inviter._decide(inviter, Mock(redeem=redeem, nickname="host2"), "192.0.2.2", NOW)


def _read_offer(response: Any) -> Any:
    client = _open_client()
    client._ask = Mock(return_value=response)
    return client.read_options(), client.peer_name


def _read_grant(response: Any) -> Any:
    guest = with_mocks(enrolment.Enrolment)
    guest._joining = Mock(redeem=lambda: response)
    guest._read_membership = dict
    password = guest.redeem(HostConfig()).password
    return password, bytes.fromhex(guest._members["secret"]), guest._members["records"]


def _write_resumer(value: Any) -> Any:
    client = MagicMock()
    client.api.get_archive = lambda _, path: ([value["files"][str(Path(path).parent)]], None)
    details = {"Config": {"Image": "weave:0.6.0", "Hostname": "host1"}, "HostConfig": {"Privileged": True}}
    container = Mock(image_id="sha256:abc")
    container.name = value["name"]
    with patch.object(container_copies.lookup, "inspect_container", return_value=details):
        copy = container_copies.copy_container(client, container)
    with patch.multiple(
        resume_container, make_job_config=Mock(), remove_resumers=Mock(), write_file=(write := Mock())
    ):
        resume_container.create_resumer(client, Mock(), [copy], "image")
    _, _, path, data = write.call_args.args
    return {path: json.loads(data)}


def _read_resumer(files: Any) -> Any:
    """What a resumer's record makes Docker create."""
    client = MagicMock()
    with patch.multiple(
        resume_container,
        list_resumers=lambda _: ["weave"],
        read_file=lambda _, __, path: json.dumps(files[path]),
    ):
        (copy,) = resume_container.list_stored_copies(client)
    with patch.object(container_copies.lookup, "find_image_id", return_value="sha256:abc"):
        container_copies.start_copy(client, copy, container_copies.find_copied_image(client, copy))
    config, name = client.api.create_container_from_config.call_args.args
    restored = dict(call.args[1:] for call in client.api.put_archive.call_args_list)
    return {"name": name, "config": config, "files": restored}


LAUNCH = {
    "network.json": json_file(
        HostConfig(daemons={"router": _SHARED_OPTIONS}, password=b"secret", is_member=True),
        lambda: on_host("/network.json"),
        _save_network,
        _load_network,
    ),
    "join.json": json_file(
        "035ba331218399cdc639f96f730e4b9dadbfa4afc2a60ebec137eb7f4f5ab450",  # the public key that it leads to
        lambda: on_host("/run/weave/join.json"),
        _save_seed,
        lambda: _open_client().key.public,
    ),
    "join offer": Format(
        (_SHARED_OPTIONS, "7a:00:00:00:00:02"), lambda _: _answer_join(redeem=False), _read_offer
    ),
    "join grant": Format(
        (b"password", b"secret", ["a record"]), lambda _: _answer_join(redeem=True), _read_grant
    ),
    "resumer's record": Format(
        {
            "name": "weave",
            "config": {"Image": "weave:0.6.0", "HostConfig": {"Privileged": True}},
            "files": {"/weave": b"archive of the password", "/": b"archive of the sentinel"},
        },
        _write_resumer,
        _read_resumer,
    ),
}
