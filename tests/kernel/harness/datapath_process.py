"""A process that runs one data path. It reads commands from stdin and writes events to stdout, as JSON lines.

The test replaces the mesh: it carries control messages from one process to another.
"""

from __future__ import annotations

import asyncio
import faulthandler
import json
import random
import signal
import sys
from types import FrameType
from typing import Any

from weave_cli.base.errors import HostError
from weave_cli.base.logs import start_logging
from weave_cli.base.peer_names import PeerName
from weave_cli.router.datapath import host_upkeep
from weave_cli.router.datapath.datapath import DataPath
from weave_cli.router.datapath.settings import DataPathSettings
from weave_cli.router.datapath.shortcut.service import Shortcut
from weave_cli.router.wire.intro import Features

#: Short, because tests wait for it.
LINGER_S = 1.0


def emit(event: str, **fields: Any) -> None:
    sys.stdout.write(json.dumps({"event": event, **fields}) + "\n")
    sys.stdout.flush()


def start(datapath: DataPath, command: dict[str, Any]) -> None:
    features = Features(
        name=PeerName(command["peer"]),
        nickname=command["nickname"],
        uid=1,
        conn_id=1,
        short_id=None,
        trusted=False,
        overlays=tuple(command.get("overlays", ("vxlan", "sleeve"))),
        extra=command.get("extra", {"VxlanPort": "6784"}),
    )
    datapath.connections.start_connection(
        command["conn"],
        features,
        connection_uid=command["uid"],
        remote_ip=command["ip"],
        outbound=command.get("outbound", True),
        address=f"{command['ip']}:6783",
        session_key=bytes.fromhex(command["key"]) if "key" in command else None,
    )


def set_routes(datapath: DataPath, command: dict[str, Any]) -> None:
    """Peer names in keys are hexadecimal, because JSON keys are strings."""
    unicast = {PeerName(int(name, 16)): PeerName(hop) for name, hop in command["unicast"].items()}
    broadcast = {PeerName(int(name, 16)): hops for name, hops in command["broadcast"].items()}
    datapath.connections.set_routes(unicast, lambda source: tuple(map(PeerName, broadcast.get(source, ()))))


def handle_message(datapath: DataPath, command: dict[str, Any]) -> None:
    match command["do"]:
        case "start":
            start(datapath, command)
        case "control":
            payload = bytes.fromhex(command["payload"])
            datapath.connections.receive_control(command["conn"], command["tag"], payload)
        case "end":
            datapath.connections.end_connection(command["conn"])
        case "routes":
            set_routes(datapath, command)
        case "sleeve":
            emit("sleeve", pid=datapath.connections.sleeve.process.pid)
        case "carriage":
            rows = datapath.connections.diagnostics()["vxlan"]["Carriage"]
            emit("carriage", to={row["Address"]: row["Carries"] for row in rows})
        case "attributes":
            emit("attributes", conn=command["conn"], **datapath.connections.attributes(command["conn"]))


def print_tasks(_signal: int, _frame: FrameType | None) -> None:
    """Print what each task awaits."""
    for task in asyncio.all_tasks():
        sys.stderr.write(f"{task!r}\n")
        awaited: Any = task.get_coro()
        while frame := getattr(awaited, "cr_frame", None):
            sys.stderr.write(f"  {frame!r}\n")
            awaited = awaited.cr_await


async def run(name: int, linger_s: float) -> None:
    settings = DataPathSettings(name=PeerName(name), mesh_port=6783, linger_s=linger_s, clear_sources=None)
    datapath = DataPath(settings, rng=random.Random(name))
    datapath.upkeep.follow_ipv6_networks(lambda: False)
    datapath.report_isolated_networks_to(lambda vnis: None)
    datapath.connections.report_to(
        on_established=lambda conn_id: emit("established", conn=conn_id),
        on_failed=lambda conn_id, reason: emit("failed", conn=conn_id, reason=reason),
        send_control=lambda conn_id, tag, payload: emit(
            "control", conn=conn_id, tag=tag, payload=payload.hex()
        ),
    )
    try:
        await datapath.prepare()
        await datapath.open()
    except HostError as error:
        emit("error", text=error.message)
        return
    shortcut = Shortcut(is_enabled=True)
    shortcut.start()
    emit("ready", mtu=datapath.mtu)
    reader = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(
        lambda: asyncio.StreamReaderProtocol(reader), sys.stdin
    )
    while line := await reader.readline():
        handle_message(datapath, json.loads(line))
    await shortcut.stop()
    await datapath.close()


if __name__ == "__main__":
    start_logging("debug")
    signal.signal(signal.SIGUSR1, print_tasks)
    faulthandler.register(signal.SIGUSR1, chain=True)
    vars(host_upkeep)["UPKEEP_INTERVAL_S"] = float(sys.argv[3])
    asyncio.run(run(int(sys.argv[1], 16), float(sys.argv[2])))
