"""Routers that join by invitation, with the client of `weave launch --join`."""

from __future__ import annotations

import json
from typing import Any
from urllib.parse import urlencode

from tests.kernel.harness.namespaces import call_in
from tests.kernel.harness.passwords import logs_of, password_option
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router
from weave_cli.base.secret_files import MEMBERS_FILE, write_secret_file
from weave_cli.lifecycle.membership.join_client import JoinClient
from weave_cli.net.join_token import Token, parse_token

_FORM = {"Content-Type": "application/x-www-form-urlencoded"}


def post(router: Router, path: str, **form: object) -> Any:
    status, text = router.ask("POST", path, body=urlencode(form), headers=_FORM)
    assert status == 200, text + router.log()
    return json.loads(text)


def report(router: Router) -> dict[str, Any]:
    document: dict[str, Any] = json.loads(
        router.ask("GET", "/report", headers={"Accept": "application/json"})[1]
    )
    return document


def invite(router: Router, **form: object) -> Token:
    return parse_token(post(router, "/invitation", **form)["token"])


def redeem(router: Router, token: Token) -> None:
    """Store what the inviter grants, as `weave launch --join` does."""
    client = JoinClient(token, f"host{router.host.number}", None)
    grant = call_in(router.host.namespace, client.redeem)
    client.finish()
    password_option(router, bytes.fromhex(grant["password"]).decode())
    state = {"key": client.key.seed.hex(), "secret": grant["secret"], "records": grant["records"]}
    write_secret_file(router.state / MEMBERS_FILE, {**state, "is_dialled": token.dial is not None})


def start(router: Router, *arguments: str) -> None:
    """Start a router that has a password file."""
    router.start(f"--password-file={router.state / 'password'}", *arguments)


def join(router: Router, inviter: Router) -> None:
    redeem(router, invite(inviter))
    start(router, inviter.host.address)


def list_peers(router: Router) -> set[str]:
    return {peer["NickName"] for peer in report(router)["Router"]["Peers"]}


def list_inviters(router: Router) -> dict[str, str]:
    return {member["NickName"]: member["InvitedBy"] for member in report(router)["Router"]["Members"]}


def wait_for_mesh(*routers: Router) -> None:
    """Wait until exactly these routers form a mesh, all connected to each other, with the same secret."""
    names = {f"host{router.host.number}" for router in routers}

    def is_complete(router: Router) -> bool:
        states = [connection["State"] for connection in report(router)["Router"]["Connections"]]
        is_listed = names <= list_inviters(router).keys()
        return list_peers(router) == names and states.count("established") == len(names) - 1 and is_listed

    eventually(
        lambda: all(map(is_complete, routers)) and len({read_secret(router) for router in routers}) == 1,
        lambda: logs_of(*routers),
        timeout_s=90,
    )


def read_secret(router: Router) -> str:
    return str(json.loads((router.state / MEMBERS_FILE).read_text())["secret"])


def list_owners(router: Router) -> set[str]:
    return {entry["Nickname"] for entry in report(router)["IPAM"]["Entries"] or ()}
