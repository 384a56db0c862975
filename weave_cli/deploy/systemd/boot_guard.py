"""A systemd unit that keeps packets for the exposed subnets on the host, from boot until the router runs.

It runs only iptables, so it needs neither Docker nor this installation. The router removes its chain once the
regular rules are in place. It drops packets instead of rejecting them, so that clients retry.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

from weave_cli.base.directories import make_directory
from weave_cli.base.errors import HostError, RouterError
from weave_cli.base.host_files import on_host
from weave_cli.base.plan import PlannedAction, removal
from weave_cli.base.reporter import Reporter
from weave_cli.deploy.systemd.service_units import ROUTER_UNIT
from weave_cli.host.netlink.route_conflicts import list_routed
from weave_cli.host.system import own_files, systemd
from weave_cli.net.addresses import Cidr, Cidr6, parse_any_cidr
from weave_cli.router_api.exposures import list_exposures
from weave_cli.router_api.sync import RouterClient

_NAME: Final = "weave-boot-guard.service"
_LINK: Final = f"multi-user.target.wants/{_NAME}"
_FILE: Final = str(systemd.UNITS / _NAME)

#: It follows the services that replace the firewall's rules. Docker only waits for it, also if it fails.
#: With default dependencies, the order would form a cycle with cloud-init.
_UNIT: Final = f"""{own_files.HEADER}[Unit]
Description=Keeps packets for weave's networks on this host until the router runs
DefaultDependencies=no
Wants=network-pre.target
After=local-fs.target netfilter-persistent.service nftables.service ufw.service firewalld.service
After=iptables.service ip6tables.service
Before=network-pre.target docker.service {ROUTER_UNIT}

[Service]
Type=oneshot
TimeoutStartSec=10
{{commands}}

[Install]
WantedBy=multi-user.target
"""


def update_boot_guard(api: RouterClient, reporter: Reporter) -> None:
    """Write or remove the unit for the router's exposures. Without a router, the next launch does that."""
    if not systemd.is_booted() or own_files.is_foreign(_FILE):
        return
    try:
        rows = api.send(list_exposures())
        if subnets := [parse_any_cidr(cidr).subnet for row in rows for cidr in row["Addresses"]]:
            _install(subnets)
        else:
            remove_boot_guard()
    except RouterError:
        pass
    except (HostError, OSError) as error:
        reporter.notice(f"WARNING: at boot, packets for exposed networks may leave unencrypted: {error}")


def list_boot_guard_files() -> list[str]:
    return [_FILE] if own_files.is_ours(_FILE) else []


def plan_boot_guard_removal(api: RouterClient, network: str) -> Iterator[PlannedAction]:
    """What `update_boot_guard` removes once the host has left this network; empty for the automatic one."""
    with suppress(RouterError):
        for path in list_boot_guard_files():
            if all(row["Network"] == network for row in api.send(list_exposures()) if row["Addresses"]):
                yield removal("file", path)


def remove_boot_guard() -> None:
    if own_files.is_ours(_FILE):
        with suppress(OSError):  # a read-only /etc
            systemd.remove_units(_LINK, _NAME)


def _install(subnets: Sequence[Cidr]) -> None:
    commands = (
        f"ExecStart=-/usr/bin/env {program} --wait 2 -t mangle {rule}"
        for program, is_ipv6 in (("iptables", False), ("ip6tables", True))
        if (in_family := [subnet for subnet in subnets if isinstance(subnet, Cidr6) == is_ipv6])
        for rule in _list_rules(in_family)
    )
    systemd.write_units({_NAME: _UNIT.format(commands="\n".join(commands))})
    link = on_host(systemd.UNITS / _LINK)
    make_directory(link.parent, mode=0o755)
    with suppress(FileExistsError):  # as `systemctl enable` does, which a helper container cannot run
        link.symlink_to(_FILE)


def _list_rules(subnets: Sequence[Cidr]) -> Iterator[str]:
    """They are in the table `mangle`, because Docker puts its own rules first in `filter` when it starts."""
    yield "-N WEAVE-BOOT"
    yield "-A WEAVE-BOOT -o weave+ -j RETURN"
    yield "-A WEAVE-BOOT -m conntrack --ctstate RELATED,ESTABLISHED --ctdir REPLY -j RETURN"
    for subnet in subnets:
        # Only these routes can take precedence over that of the exposure.
        inner = (route for route in list_routed([subnet]) if route.prefix_len >= subnet.prefix_len)
        yield from (f"-I WEAVE-BOOT -d {route} -j RETURN" for route in inner)
        yield f"-A WEAVE-BOOT -d {subnet} -j DROP"
    yield "-I POSTROUTING -j WEAVE-BOOT"
