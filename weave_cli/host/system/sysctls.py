"""Sysctls of our devices. Containers see /proc/sys read-only, so they write to a separate mount."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from weave_cli.base.constants import SYSCTL_NET_MOUNT, TUNNEL_DEVICE
from weave_cli.base.host_text import read_rows
from weave_cli.net.networks import AUTOMATIC, Network

log = logging.getLogger(__name__)

_PROC_SYS_NET: Final = Path("/proc/sys/net")
_MOUNT: Final = Path(SYSCTL_NET_MOUNT)
_IPV6_ROUTES: Final = Path("/proc/thread-self/net/ipv6_route")
#: From linux/ipv6_route.h: the route came from a router advertisement.
_RTF_ADDRCONF: Final = 0x00040000


def ensure_sysctls(network: Network = AUTOMATIC, *, root: Path | None = None) -> list[str]:
    """Set the sysctls of a network's devices, and return those that could not be set."""
    bridge = network.bridge
    # These are only bridge ports. With an address of their own, they would reach all containers.
    wanted = {f"ipv6/conf/{port}/disable_ipv6": "1" for port in network.uplinks}
    if network.is_automatic:
        wanted |= _for_addresses(bridge)
        # No link-local address, which would open the host's services on [::] to containers on all hosts.
        wanted[f"ipv6/conf/{bridge}/addr_gen_mode"] = "1"
        # WireGuard has authenticated the sender, so the reverse path check is unnecessary.
        wanted[f"ipv4/conf/{TUNNEL_DEVICE}/rp_filter"] = "0"
        wanted[f"ipv4/conf/{TUNNEL_DEVICE}/accept_local"] = "1"
    else:
        wanted[f"ipv6/conf/{bridge}/disable_ipv6"] = "1"
        # Do not respond to ARP for the host's addresses, so that containers cannot discover them.
        wanted[f"ipv4/conf/{bridge}/arp_ignore"] = "8"
        wanted[f"ipv4/conf/{bridge}/forwarding"] = "0"
    return set_sysctls(wanted, root=root)


def ensure_exposure_sysctls(network: Network, hop_limit: int, *, ipv6: bool) -> list[str]:
    """Set the sysctls of the host's interface on an isolated network; returns those that could not be set."""
    name = network.exposure
    return set_sysctls(
        {
            **_for_addresses(name),
            f"ipv6/conf/{network.exposure_port}/disable_ipv6": "1",
            # Reveal none of the host's other addresses.
            f"ipv4/conf/{name}/arp_ignore": "2",
            f"ipv4/conf/{name}/arp_announce": "2",
            f"ipv6/conf/{name}/hop_limit": str(hop_limit),
            f"ipv6/conf/{name}/addr_gen_mode": "1",
            f"ipv6/conf/{name}/disable_ipv6": "0" if ipv6 else "1",
        }
    )


def set_sysctls(wanted: Mapping[str, str], *, root: Path | None = None) -> list[str]:
    """Set sysctls, given as paths under /proc/sys/net, and return those that could not be set."""
    base = root or (_MOUNT if _MOUNT.is_dir() else _PROC_SYS_NET)
    return [name for name, value in wanted.items() if not _ensure(base / name, value)]


def read_sysctl(name: str) -> str | None:
    """Return the value of a sysctl in the caller's namespace, or None."""
    try:
        return (_PROC_SYS_NET / name).read_text().strip()
    except OSError:
        return None


def ensure_interface_sysctls(interface: str, *, ipv6: bool = False) -> list[str]:
    """Set sysctls of a container's interface; call it inside the container's namespace."""
    # Docker disables IPv6 in containers to which it gave no IPv6 address.
    return set_sysctls(
        _for_addresses(interface) | ({f"ipv6/conf/{interface}/disable_ipv6": "0"} if ipv6 else {})
    )


def _for_addresses(interface: str) -> dict[str, str]:
    """Return the sysctls for an interface that has addresses on the network."""
    return {
        # Notice quickly when an address has moved to another container.
        f"ipv4/neigh/{interface}/base_reachable_time": "5",
        f"ipv4/neigh/{interface}/delay_first_probe_time": "2",
        f"ipv4/neigh/{interface}/ucast_solicit": "1",
        # Keep the other addresses of a subnet when its first one is removed.
        f"ipv4/conf/{interface}/promote_secondaries": "1",
        # Any container can send router advertisements.
        f"ipv6/conf/{interface}/accept_ra": "0",
    }


def _ensure(path: Path, value: str) -> bool:
    """Return True if the value is now set, or if the sysctl does not exist, for example without IPv6."""
    try:
        if path.read_text().strip() != value:
            path.write_text(value)
    except FileNotFoundError:
        return True
    except OSError as error:
        log.debug("cannot set %s to %s: %s", path, value, error)
        return False
    return True


def list_autoconfigured_interfaces() -> list[str]:
    """Return the interfaces that would lose their routes if IPv6 forwarding were enabled.

    With `accept_ra=1`, a forwarding host ignores router advertisements. Network managers that process
    advertisements themselves set it to 0, and are not affected.
    """
    if read_sysctl("ipv6/conf/all/forwarding") != "0":
        return []
    rows = read_rows(_IPV6_ROUTES)
    devices = {row[9] for row in rows if len(row) > 9 and int(row[8], 16) & _RTF_ADDRCONF}
    return sorted(device for device in devices if read_sysctl(f"ipv6/conf/{device}/accept_ra") == "1")


def has_ipv6_default_route() -> bool:
    with suppress(OSError):  # the kernel has no IPv6
        # The second column is the prefix length. Routes that reject packets lead to `lo`.
        return any(row[1] == "00" and row[-1] != "lo" for row in read_rows(_IPV6_ROUTES))
    return False


def find_disabled_forwarding(device: str, *, ipv6: bool) -> str:
    """Return the sysctl that keeps this host from routing the packets from a device; empty if none does."""
    if ipv6:
        is_forced = read_sysctl(f"ipv6/conf/{device}/force_forwarding") == "1"  # since Linux 6.17
        is_off = not is_forced and read_sysctl("ipv6/conf/all/forwarding") == "0"
        return "net.ipv6.conf.all.forwarding" if is_off else ""
    if read_sysctl(f"ipv4/conf/{device}/forwarding") != "0":
        return ""
    return (
        "net.ipv4.ip_forward"
        if read_sysctl("ipv4/ip_forward") == "0"
        else f"net.ipv4.conf.{device}.forwarding"
    )


def list_disabled_forwarding(sources: Iterable[str]) -> list[str]:
    """Return the sysctls that keep this host from routing for these subnets."""
    needed = {"ipv6/conf/all/forwarding" if ":" in source else "ipv4/ip_forward" for source in sources}
    return [f"net.{name.replace('/', '.')}" for name in sorted(needed) if read_sysctl(name) == "0"]
