"""This host: kernel features, free ports, and routes that overlap with the allocation range."""

from __future__ import annotations

import pathlib
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from weave_cli.base.escaping import quote_word
from weave_cli.base.names import DEFAULT_RANGE, find_network_id
from weave_cli.base.settings import LOWEST_KERNEL, is_older
from weave_cli.cli.doctor.context import Circumstances, NeedsDocker, read_underlay
from weave_cli.cli.doctor.findings import Finding, failure, note, ok, warning
from weave_cli.deploy.preflight import list_needed_ports
from weave_cli.host.netlink.interfaces import find_interface_address
from weave_cli.host.netlink.kernel_features import ISOLATED_PORTS_ADVICE, NO_ISOLATED_PORTS
from weave_cli.host.netlink.routes import list_routes
from weave_cli.host.system.listeners import find_listener, find_owner
from weave_cli.net.addresses import Cidr, format_address, parse_cidr
from weave_cli.router_api.sync import RouterClient

_THIS_HOST: Final = "this host"
_MODULES: Final = {"bridge": "bridge", "veth": "veth", "vxlan": "vxlan", "tap": "tun", "rules": "xt_addrtype"}


def check_kernel(release: str, refusals: Mapping[str, str | None]) -> Iterator[Finding]:
    """refusals: one of bridge, veth, vxlan, tap, rules -> why the kernel cannot create it; None if it can."""
    if is_older(release, LOWEST_KERNEL):
        yield warning(
            "kernel.version",
            f"kernel {release} is older than {LOWEST_KERNEL}",
            why="VXLAN forwarding entries for each host may be missing",
            mend=f"Install a kernel of version {LOWEST_KERNEL} or newer.",
        )
    else:
        yield ok("kernel.version", f"kernel {release}")
    for trial, refusal in refusals.items():
        what = "our firewall rules" if trial == "rules" else f"a {trial} device"
        if refusal is None:
            yield ok(f"kernel.{trial}", f"{what} can be made")
        else:
            yield failure(
                f"kernel.{trial}",
                f"{what} cannot be made: {refusal}",
                why="the router cannot start without it",
                mend=ISOLATED_PORTS_ADVICE if NO_ISOLATED_PORTS in refusal else f"modprobe {_MODULES[trial]}",
            )


def check_ports(around: Circumstances) -> Iterator[Finding]:
    """Those that a launch looks at, too."""
    if around.client is None and around.router is None:
        raise NeedsDocker  # containers can outlive Docker, which alone knows the router's processes
    if around.report is None:
        dns_address = find_interface_address(around.settings.docker_bridge)
    else:
        dns_address = around.report["DNS"]["Address"] if "DNS" in around.report else None
    for one in list_needed_ports(
        around.port, around.settings.http_address, dns_address, around.clear_sources
    ):
        code = f"ports.{one.protocol}-{one.purpose.split()[-1].lower()}"
        where = "" if one.address is None else f"{one.address}:"
        place, why = f"{where}{one.port}/{one.protocol} ({one.purpose})", f"{one.purpose} needs it"
        process = find_owner(one.protocol, one.port, one.address)
        owner = process or find_listener(one.protocol, one.port, one.address)
        # The VXLAN device's socket is the kernel's own, which a stopped router leaves, and takes up again.
        is_kernels = process is None and one.protocol == "udp"
        if (owner is None or is_kernels) and not around.router_runs:
            yield ok(code, f"{place} is free")
        elif owner is None and one.is_optional:
            yield note(
                code,
                f"nobody listens on {place}",
                why="the router itself encrypts what containers send, several times slower",
                mend="modprobe wireguard; docker restart weave",
            )
        elif owner is None:
            yield failure(
                code,
                f"nobody listens on {place} although the router runs",
                why=why,
                mend="docker logs weave; docker restart weave",
            )
        elif is_kernels or (process is not None and _is_of_router(process.pid, around)):
            yield ok(code, f"{place} is the router's")
        else:
            stop = "Stop that program" if process is None else f"kill {process.pid}"
            restart = "; then: docker restart weave" if around.router_runs else ""
            yield failure(
                code, f"{place} is taken by {owner}", why=why, mend=f"{stop}{restart}. Or {one.instead}."
            )


def _is_of_router(pid: int, around: Circumstances) -> bool:
    """Is it a process of the router's container? Control groups are named after containers."""
    if around.router is None:
        return False
    try:
        return around.router.id in pathlib.Path(f"/proc/{pid}/cgroup").read_text()
    except OSError:
        return False


def check_ranges(around: Circumstances) -> Iterable[Finding]:
    if around.router_runs and around.ipam is None:
        return [
            note("ranges.routes", "no addresses are allocated; fixed ones are compared when they are used")
        ]
    wanted = parse_cidr(around.ipam["Range"] if around.ipam else DEFAULT_RANGE)
    asked = ", ".join(peer.nickname for peer in around.peers if peer.tells)
    fine = f"the range {wanted} overlaps with no route of this host{f' and {asked}' if asked else ''}"
    return list(_find_overlaps(around, wanted)) or [ok("ranges.routes", fine)]


def _find_overlaps(around: Circumstances, wanted: Cidr) -> Iterator[Finding]:
    routes = [(_THIS_HOST, *route) for route in list_routes()]
    routes += ((peer.nickname, *one) for peer in around.peers for one in peer.overlaps)
    for host, route, device in routes:
        if route.network.overlaps(wanted.network):
            yield _explain_route(wanted, host, route, device, is_launched=around.is_launched)
    for name, address in read_underlay(around):
        if address in wanted.network:
            yield failure(
                "ranges.underlay",
                f"{name} is reached at {format_address(address)}, which lies in the range {wanted}",
                why="containers cannot reach that host, and weave expose would disconnect the mesh",
                mend="weave reset; weave launch --ipalloc-range=<another range>, on all hosts",
            )
    # Networks with a subnet outside the range. Its routes were free when the network was made.
    for shared in RouterClient(around.settings.http_address).list_networks() if around.ipam else ():
        name, subnet = shared.name, parse_cidr(shared.subnet)
        for host, route, device in routes:
            if route.network.overlaps(subnet.network) and not subnet.network.overlaps(wanted.network):
                network = find_network_id(device)
                removal = f"docker network rm {network} (on {_quote_host(host)}); or " if network else ""
                yield warning(
                    "ranges.routes",
                    f"network {name} ({subnet}) overlaps with the route {route} of {host} ({device})",
                    why="its containers cannot reach the machines behind that route",
                    mend=f"{removal}remove its containers, then: weave network rm {name};"
                    f" weave network create {name}",
                )


def _quote_host(host: str) -> str:
    """A nickname in a note between commands is pasted along with them."""
    return host if host == _THIS_HOST else quote_word(host)


def _explain_route(wanted: Cidr, host: str, route: Cidr, device: str, *, is_launched: bool) -> Finding:
    seen = f"the range {wanted} overlaps with the route {route} of {host} ({device})"
    why = "containers there may be unable to reach the machines behind that route, and the host containers"
    network = find_network_id(device)
    removal = f"docker network rm {network}" if network else f"ip route del {route}"
    if not is_launched:
        launch = "weave launch --ipalloc-range=<another range>, on all hosts"
        return failure("ranges.routes", seen, why=why, mend=f"{removal}; or {launch}" if network else launch)
    mend = f"{removal} (on {_quote_host(host)}); or weave reset, another --ipalloc-range, everywhere"
    return warning("ranges.routes", seen, why=why, mend=mend)
