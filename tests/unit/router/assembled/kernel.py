"""What a router sees of its host: devices, routes, addresses and files.

Each fake has the signature of the function that it replaces, and acts on the kernel of the calling router.
"""

import socket
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial
from types import SimpleNamespace

from weave_cli.base.constants import BRIDGE
from weave_cli.base.errors import HostError
from weave_cli.host.devices.bridge_addresses import BridgeAddress
from weave_cli.host.netlink.route_conflicts import RouteConflictError
from weave_cli.host.network import HostNetwork
from weave_cli.net.addresses import is_ipv6, parse_cidr
from weave_cli.net.networks import AUTOMATIC, EXPOSURE_PREFIX
from weave_cli.router.dns.server.address import DnsAddressFollower
from weave_cli.router.dns.server.sockets import open_sockets
from weave_cli.router.http.discovery_server import DiscoveryServer

current_kernel = ContextVar("kernel")
_BRIDGE_MAC = bytes.fromhex("02000000000b")


class Kernel:
    def __init__(self, directory):
        self.directory = directory
        self.underlay_mtu = 1500
        #: The MTU of the running containers; 0 if there are none.
        self.container_mtu = 0
        #: The addresses by which other hosts may know this one, those of the default routes last.
        self.addresses = []
        self.missing_addresses = set()
        self.bridge_addresses = {}
        #: The routes of other programs, and those of them that lead to directly connected machines.
        self.routes = []
        self.connected_routes = []
        self.ipv6_error = ""
        #: Why no interface can be created on an isolated network.
        self.exposure_error = ""
        self.is_relaunching = False
        self.resolver_refreshes = 0
        self.has_sentinel = False
        self.reboot()

    def reboot(self):
        #: What routers have asked `ensure_network` for.
        self.configs = []
        self.links = {}
        self.networks = set()
        self.containers = []
        self.has_shortcut = False
        #: The port of weaveDNS at each exposed address, where it really listens on loopback.
        self.dns_ports = {}
        #: The other ends of the router's packet sockets and TAP devices.
        self.wires = {}
        self.fdb_events = None
        self.bindings = set()
        self.announced = []
        #: The addresses for which another host answers a probe.
        self.answered = set()

    @property
    def config(self):
        return self.configs[-1] if self.configs else None

    def add_container(self, cidr, bridge=BRIDGE, port="vethwl1"):
        self.containers.append(BridgeAddress(parse_cidr(cidr), bridge, port))
        self.links[port] = None

    def list_exposure_links(self):
        return [link for name, link in self.links.items() if name.startswith(EXPOSURE_PREFIX)]

    def close(self):
        for wire in self.wires.values():
            wire.close()

    # The automatic network

    def ensure_network(self, config):
        self.configs.append(config)
        self.links[BRIDGE] = None
        return HostNetwork(
            mtu=config.mtu,
            underlay_mtu=self.underlay_mtu,
            bridge_index=1,
            vxlan_index=2,
            tap_index=None,
            failed_sysctls=(),
            rules_changed=False,
            ipv6_error=self.ipv6_error,
        )

    def read_bridge(self):
        return self.config and SimpleNamespace(mtu=self.config.mtu)

    def read_exposed(self):
        exposures = self.config.firewall.exposures if self.config else None
        return exposures and tuple(entry.cidr for entry in exposures if not is_ipv6(str(entry.cidr)))

    def read_underlay_mtu(self):
        return self.underlay_mtu

    def read_route_mtu(self, address, port, *, source, probes):
        return self.underlay_mtu

    def find_container_mtu(self, default):
        return self.container_mtu or default

    def list_bridge_addresses(self):
        return list(self.containers)

    list_addresses_or_warn = list_bridge_addresses

    @contextmanager
    def open_fdb_events(self):
        """Each datagram is the MAC address of a container that has stopped."""
        ours, self.fdb_events = socket.socketpair(type=socket.SOCK_DGRAM)
        with ours, self.fdb_events:
            ours.setblocking(False)
            yield ours

    @contextmanager
    def open_binding_events(self):
        ours, self._binding_events = socket.socketpair(type=socket.SOCK_DGRAM)
        with ours, self._binding_events:
            ours.setblocking(False)
            yield ours

    def add_binding(self, binding):
        self.bindings.add(binding)
        self._binding_events.send(b"")  # as if events were lost

    def list_bindings(self, indices=None):
        return set(self.bindings)

    def is_current(self, binding):
        return binding in self.bindings

    # Isolated networks

    def ensure_bridge(self, mac, mtu, network, *, device_mtu):
        self.networks.add(network)

    def list_isolated_networks(self):
        used = {container.bridge for container in self.containers}
        return {
            network: network.bridge in used or network.exposure in self.links for network in self.networks
        }

    def remove_network(self, network):
        if self.list_isolated_networks().get(network, True):
            return False
        self.networks.remove(network)
        return True

    def if_nametoindex(self, name):
        for network in self.networks:
            if network.bridge == name:
                return network.vni
        raise OSError("no such device")

    def if_nameindex(self):
        return list(enumerate(self.links))

    def is_link_present(self, name):
        return name in self.links or any(network.bridge == name for network in self.networks)

    def find_link(self, name):
        return self.links.get(name)

    def remove_link(self, name):
        self.containers = [container for container in self.containers if container.port != name]
        self.links.pop(name, None)

    def ensure_exposure_link(self, wanted):
        assert wanted.network in self.networks, "the bridge is missing"
        self.links[wanted.network.exposure] = wanted
        if self.exposure_error:
            raise HostError(self.exposure_error)

    def remove_exposure_links(self, *, keep):
        for link in self.list_exposure_links():
            if link.network.exposure not in keep:
                self.remove_link(link.network.exposure)

    def take_exposed_sockets(self, address, port):
        sockets = open_sockets("127.0.0.1", 0)
        self.dns_ports[address] = sockets[0].getsockname()[1]
        return sockets

    def _open_socket(self, bridge, address):
        return _PacketSocket(fileno=self._add_wire(bridge).detach())

    def _open_tap(self, name):
        end = self._add_wire(name)
        return SimpleNamespace(fd=end.fileno(), close=end.close)

    def _add_wire(self, name):
        if name in self.wires:
            self.wires[name].close()
        end, self.wires[name] = socket.socketpair(type=socket.SOCK_SEQPACKET)
        self.wires[name].setblocking(False)
        return end

    def is_listening_on(self, device):
        try:
            return device in self.wires and self.wires[device].recv(1, socket.MSG_PEEK) != b""
        except BlockingIOError:
            return True

    # Routes and addresses

    def list_routes(self):
        return [(route, "eth0") for route in self.routes]

    def list_routed(self, subnets):
        return [route for route in self.routes if any(route.network.overlaps(own.network) for own in subnets)]

    def check_routes(self, own, device):
        _check_overlap(own, self.routes)

    def check_connected_subnets(self, own, device):
        _check_overlap(own, self.connected_routes)

    def list_external_ipv4(self):
        return [address for address in self.addresses if not is_ipv6(address)]

    def list_external_ipv6(self):
        return [address for address in self.addresses if is_ipv6(address)]

    def list_external_addresses(self):
        return self.list_external_ipv4() or self.list_external_ipv6()

    def find_default_source(self, *, ipv6):
        return next((address for address in reversed(self.addresses) if is_ipv6(address) == ipv6), None)

    def is_own_address(self, address):
        return address in self.addresses

    def is_missing_address(self, host):
        return host in self.missing_addresses

    def find_dns_address(self, docker_bridge):
        return self.bridge_addresses.get(docker_bridge)

    # Files

    def is_handover_served(self):
        return self.is_relaunching

    def refresh_copies(self):
        self.resolver_refreshes += 1

    def find_settings_directory(self):
        (self.directory / "settings").mkdir(exist_ok=True)
        return self.directory / "settings"


class _PacketSocket(socket.socket):
    def getsockname(self):
        return "", 0, 0, 0, _BRIDGE_MAC


class _Shortcut:
    def __init__(self, *, is_enabled):
        self._is_enabled = is_enabled

    def start(self):
        current_kernel.get().has_shortcut = self._is_enabled

    async def stop(self):
        current_kernel.get().has_shortcut = False

    def report(self):
        return None


class _UplinkAnnouncer:
    def send(self, mac, address, uplinks):
        current_kernel.get().announced.append((mac, address, uplinks))

    def close(self):
        pass


class _AddressProbe:
    def __init__(self, bridge, mac, address, uplinks):
        self._is_answered = address in current_kernel.get().answered

    def is_answered(self):
        return self._is_answered

    def close(self):
        pass


class _Sentinel:
    def exists(self):
        return current_kernel.get().has_sentinel

    def touch(self):
        if current_kernel.get().has_sentinel is None:
            raise PermissionError("the directory is read-only")
        current_kernel.get().has_sentinel = True


def _check_overlap(own, routes):
    for route in routes:
        if route.network.overlaps(own.network):
            raise RouteConflictError(f"subnet {own.subnet} overlaps with this host's route {route}")


def _forward(name):
    return lambda *arguments, **options: getattr(current_kernel.get(), name)(*arguments, **options)


def _ignore(*_, **__):
    pass


#: The functions that each module of the router calls, and that `Kernel` has.
_CALLS = {
    "assembly": "find_settings_directory",
    "datapath.announcer": "is_current list_bindings open_binding_events",
    "datapath.exposures": "read_exposed",
    "datapath.host_upkeep": "ensure_network",
    "datapath.isolated_networks": "ensure_bridge is_link_present list_isolated_networks remove_network",
    "datapath.mac_withdrawal": "open_fdb_events",
    "datapath.mtu.service": "find_container_mtu read_bridge read_route_mtu read_underlay_mtu",
    "datapath.subsystem": "list_external_addresses",
    "discovery.subsystem": "find_settings_directory is_handover_served is_link_present",
    "dns.subsystem": "is_link_present",
    "echo.responder": "_open_tap read_bridge",
    "expose.dns_listeners": "take_exposed_sockets",
    "expose.subsystem": "check_connected_subnets check_routes ensure_exposure_link find_link"
    " remove_exposure_links remove_link",
    "ipam.unrecorded_addresses": "list_addresses_or_warn",
    "ipam.leases.effects": "list_addresses_or_warn remove_link",
    "members.subsystem": "find_default_source list_external_ipv4 list_external_ipv6",
    "members.upkeep": "is_own_address",
    "networks.internal_dns_sockets": "_open_socket",
    "networks.subsystem": "list_routed list_routes",
    "peers.configured_peers": "is_own_address",
    "peers.inquiries": "list_bridge_addresses list_external_ipv4 list_external_ipv6 list_routes read_bridge",
    "peers.listen_address": "is_missing_address",
    "peers.name_guard": "is_own_address list_external_addresses",
    "peers.subsystem": "find_default_source refresh_copies",
    "peers.transport": "is_missing_address",
}


def install_kernel(monkeypatch):
    devices = SimpleNamespace(
        if_nameindex=_forward("if_nameindex"), if_nametoindex=_forward("if_nametoindex")
    )
    replacements = {
        f"{module}.{name}": _forward(name) for module in _CALLS for name in _CALLS[module].split()
    }
    replacements |= {
        "assembly.DiscoveryServer": lambda *arguments: DiscoveryServer(
            *arguments, current_kernel.get().directory / "d"
        ),
        "assembly.RESTART_MARKER": _Sentinel(),
        "datapath.announcer.AddressProbe": _AddressProbe,
        "datapath.announcer.UplinkAnnouncer": _UplinkAnnouncer,
        "datapath.datapath.release_ports": _ignore,
        "datapath.exposures.remove_exposed": _ignore,
        "datapath.isolated_networks.IsolatedNetworkManager._is_ready": lambda manager, network: (
            network in manager.isolated_networks & current_kernel.get().networks
        ),
        "datapath.isolated_networks.ensure_ports": lambda *_, **__: (None, None, ()),
        "datapath.isolated_networks.find_bridge_mtu": lambda _, mtu: mtu,
        "datapath.mac_withdrawal._find_withdrawn": lambda macs: {AUTOMATIC.vni: frozenset(macs)},
        "datapath.mac_withdrawal.read_removed": lambda datagram: [datagram],
        "datapath.subsystem.Shortcut": _Shortcut,
        "discovery.subsystem.socket": devices,
        "dns.late_addresses.RESTART_MARKER": _Sentinel(),
        "dns.subsystem.DnsAddressFollower": partial(
            DnsAddressFollower, find_address=_forward("find_dns_address")
        ),
        "dns.subsystem.socket": devices,
        "echo.responder._join_bridge": _ignore,
        "ipam.unrecorded_addresses._had_peers": lambda: False,
        "networks.internal_dns_sockets.socket": devices,
        "peers.configured_peers.lacks_family": lambda _: False,
        "peers.transport.lacks_family": lambda _: False,
    }
    for target, replacement in replacements.items():
        monkeypatch.setattr(f"weave_cli.router.{target}", replacement)
