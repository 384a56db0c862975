"""A `weave` for the Ansible play. Each host is a directory, and `weave.json` in it is the host's state.

It has only the commands that the play needs, and refuses what the real ones refuse.
"""

import json
import os
import sys
from pathlib import Path

_HOST = Path(os.environ["PLAY_HOST"])


def read(host: Path) -> dict:
    path = host / "weave.json"
    return json.loads(path.read_text()) if path.exists() else {}


def fail(code: str) -> None:
    json.dump({"data": None, "error": {"code": code}}, sys.stdout)
    sys.exit(code)


def launch(state: dict, verb: str, arguments: list[str]) -> None:
    if state.get("running") if verb == "launch" else not state:
        fail("usage")
    mesh = state.get("mesh")
    if "--join-file" in arguments:
        offered = sys.stdin.read().strip()
        if mesh not in (None, offered):
            fail("other-network")
        mesh = offered
    elif "--password-file" in arguments:
        mesh = Path(arguments[arguments.index("--password-file") + 1]).read_text() or fail("bad-password")
    elif "--encrypt" in arguments:
        mesh = mesh or f"started by {_HOST.name}"
    (_HOST / "weave.json").write_text(json.dumps({"mesh": mesh, "running": True}))


def answer(state: dict, arguments: list[str]) -> object:
    if arguments[:2] == ["status", "config"] and state:
        return {"encryption": "member" if state["mesh"] else "none", "daemons": [{"name": "router"}]}
    if not state.get("running"):
        fail("router-absent")
    if arguments[0] == "invite":
        return {"invitations": [{"id": "1", "token": state["mesh"]}]}
    members = [host.name for host in _HOST.parent.iterdir() if read(host).get("mesh") == state["mesh"]]
    # All hosts count as connected, so that a test fails at its assertions instead of waiting.
    return {"members": members, "router": {"connections": {"established": 99}}}


def main(verb: str, *arguments: str) -> None:
    with (_HOST / "commands").open("a") as log:
        print(verb, *arguments, file=log)
    state = read(_HOST)
    if verb in ("launch", "relaunch"):
        launch(state, verb, list(arguments))
    elif verb == "stop" and state:
        (_HOST / "weave.json").write_text(json.dumps(state | {"running": False}))
    elif verb not in ("stop", "setup"):
        json.dump({"data": answer(state, [verb, *arguments])}, sys.stdout)


if __name__ == "__main__":
    main(*sys.argv[1:])
