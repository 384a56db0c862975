"""Hidden commands that work on the weave bridge without a launch."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from weave_cli.api.sync import RouterClient
from weave_cli.error_codes import Code
from weave_cli.errors import HostProblem, UsageProblem
from weave_cli.names import BRIDGE, JOINT_PREFIX, OTHER_JOINT_PREFIX
from weave_cli.operations.lock import host_lock
from weave_cli.operations.reporter import Reporter
from weave_cli.operations.router_call import call_router
from weave_cli.settings import Settings

_DEVICES: Final = Path("/sys/class/net")
_GO_DATAPATH: Final = "datapath"

_LONGEST_NAME: Final = 15  # for network devices


def find_bridge_type(*, devices: Path = _DEVICES) -> str | None:
    """`bridge`, or `fastdp` or `bridged_fastdp` left by Weave Net; None without a bridge.

    Raises HostProblem if they are mixed.
    """
    is_bridge = (devices / BRIDGE / "bridge").is_dir()
    if (devices / _GO_DATAPATH).exists():
        if not is_bridge or (devices / _GO_DATAPATH / "bridge").is_dir():
            raise HostProblem(
                "Inconsistent bridge state detected. Please do 'weave reset' and try again.",
                hint="Use the weave version that created the device 'datapath'.",
                code=Code.BRIDGE_FOREIGN,
            )
        return "bridged_fastdp"
    if not (devices / BRIDGE).exists():
        return None
    return "bridge" if is_bridge else "fastdp"


def create_bridge(settings: Settings, reporter: Reporter) -> None:
    from weave_cli.operations.bridge import ensure_bridge

    with host_lock(reporter):
        ensure_bridge(settings, reporter)


def attach_bridge(settings: Settings, name: str | None, reporter: Reporter) -> None:
    """Connect another bridge, by default Docker's, to the weave bridge; repeating it does no harm."""
    from weave_cli.host.bridge import read_exposures
    from weave_cli.host.iptables import ensure_rules_without_router
    from weave_cli.host.veth import join_bridges
    from weave_cli.operations.bridge import firewall_facts

    other = settings.docker_bridge if name is None else name
    if len(JOINT_PREFIX + other) > _LONGEST_NAME:
        raise UsageProblem(
            f"the bridge's name is too long: {other}",
            hint=f"No more than {_LONGEST_NAME - len(JOINT_PREFIX)} characters fit.",
        )
    with host_lock(reporter):
        if find_bridge_type() is None:
            raise HostProblem(
                "Weave bridge not found. Please run 'weave launch' and try again", code=Code.BRIDGE_MISSING
            )
        join_bridges(f"{JOINT_PREFIX}{other}", f"{OTHER_JOINT_PREFIX}{other}", other)
        # A running router adds the rules itself when it next checks the firewall.
        if not RouterClient(settings.http_address).is_ready():
            ensure_rules_without_router(firewall_facts(settings, read_exposures()))


def attach_router(settings: Settings, reporter: Reporter) -> None:
    """Register attached containers with the router again; raises RouterProblem if it does not answer."""
    from weave_cli.containers.client import open_docker
    from weave_cli.operations.router_restore import restore_router_state

    call_router(lambda api: api.get_status(), settings)
    restore_router_state(open_docker(settings), RouterClient(settings.http_address), reporter)
