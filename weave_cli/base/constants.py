"""Constants for devices, containers, drivers, paths and ports, and the names derived from them. No I/O."""

from __future__ import annotations

import re
from typing import Final

from weave_cli import __version__

#: Values of --log-level, for commands and daemons.
LOG_LEVELS: Final = ("debug", "info", "warning", "error")

# Network devices
BRIDGE: Final = "weave"
VXLAN_DEVICE: Final = "weave-vxlan"
#: A VXLAN device sends to one address family. This one exists only in meshes that use IPv6.
VXLAN6_DEVICE: Final = "weave-vxlan6"
#: The WireGuard device that carries VXLAN traffic when the network has a password.
TUNNEL_DEVICE: Final = "weave-wg"
TAP_DEVICE: Final = "weave-tap"
#: A temporary bridge port on which the router responds to connectivity tests from other hosts.
TEST_DEVICE: Final = "weave-test"
#: Followed by the VNI of an isolated network.
TEST_DEVICE_PREFIX: Final = "weavete-"
#: A container's interface, as created by `weave attach`. The plugin's interfaces add a number.
GUEST_LINK: Final = "ethwe"
#: Followed by the container's PID: the host end of a veth pair created by `weave attach`.
HOST_LINK_PREFIX: Final = "vethwepl"
#: The other end, until it is moved into the container.
GUEST_LINK_PREFIX: Final = "vethwepg"
#: The firewall's probes. They look like the plugin's pairs, so a reset removes what a killed process leaves.
PROBE_LINK_PREFIX: Final = "vethwlt"
#: The plugin's veth pairs are named after this many digits of Docker's endpoint ID.
_ENDPOINT_DIGITS: Final = 9
#: Followed by the bridge's name: the two ends of a veth pair created by `weave attach-bridge`.
BRIDGE_VETH_PREFIX: Final = "vethwebl"
BRIDGE_VETH_PEER_PREFIX: Final = "vethwebg"
DOCKER_BRIDGE: Final = "docker0"
DOCKER_GATEWAY_BRIDGE: Final = "docker_gwbridge"

#: Under /proc/sys/net in a container's namespace. Set to non-zero to release the waiting entrypoint.
READY_SYSCTL: Final = "ipv4/conf/lo/tag"

# Containers, volume, image, labels
ROUTER_CONTAINER: Final = "weave"
PLUGIN_CONTAINER: Final = "weaveplugin"
PROXY_CONTAINER: Final = "weaveproxy"
STATE_DIRECTORY: Final = "/weavedb"
#: On the host; see deploy/config/host_config.py.
CONFIG_DIRECTORY: Final = "/var/lib/weave-config"
#: On the host. It has a directory with a socket for each network.
DISCOVERY_DIRECTORY: Final = "/var/lib/weave-discovery"
#: Where the router's container mounts it.
DISCOVERY_MOUNT: Final = "/weave/discovery"
DISCOVERY_SOCKET: Final = "docker.sock"
#: Subdirectory of the state directory for the plugin's databases. It is hidden from the router.
PLUGIN_STATE: Final = "plugin"
IMAGE_REPOSITORY: Final = "weave-cli"
LABEL: Final = "works.weave"
COMPONENT_LABEL: Final = "works.weave.component"
#: On the image and its containers: the digest of the installation that it was built from.
CONTENT_LABEL: Final = "works.weave.content"
#: On a daemon's container: the options that it was created with, as JSON.
OPTIONS_LABEL: Final = "works.weave.options"
RUN_LABEL: Final = "works.weave.run"
#: On Docker networks that are shared by all hosts; the value is the network's name.
SHARED_LABEL: Final = "works.weave.network"
#: `api.shop._nearest.weave.local` is like `api.shop.weave.local`, but prefers the replicas on the same host.
NEAREST_LABEL: Final = "_nearest"
#: A link to `db._placed.shop` leads only to the `db` of project `shop`. Docker knows that name as an alias.
PLACED_INFIX: Final = "._placed."
#: Compose sets this on the containers and networks of a project.
PROJECT_LABEL: Final = "com.docker.compose.project"
#: On the containers of a placed Compose project. Its value names the project and the host.
PLACEMENT_LABEL: Final = "works.weave.placement"
#: On a network or volume that guards a placed Compose project. Its value is the project's name.
GUARD_LABEL: Final = "works.weave.guard"
#: On the containers of `weave connectivity test`; the value identifies the run.
TEST_LABEL: Final = "works.weave.test"
#: On our containers, or Watchtower would try to pull their image, which is in no registry. It is not on the
#: image, because images that users derive from ours would inherit it.
NO_UPDATE_LABELS: Final = {"com.centurylinklabs.watchtower.enable": "false"}

#: A writable mount of the host's /proc/sys/net in our containers, where the usual path is read-only.
SYSCTL_NET_MOUNT: Final = "/weave/sys/net"
#: The settings of virtual network devices, and their writable mount in the container of an encrypting router.
VIRTUAL_DEVICES: Final = "/sys/devices/virtual/net"
VIRTUAL_DEVICES_MOUNT: Final = "/weave/sys/devices"
#: Where our containers mount the directory of Docker's socket.
DOCKER_DIRECTORY: Final = "/weave/docker"
#: Where the plugin's container mounts the host's /proc, to find its own PID on the host.
HOST_PROC_MOUNT: Final = "/weave/proc"

# The proxy's entrypoint wrapper, in a volume that is mounted into containers created through the proxy.
WAIT_VOLUME: Final = "weavewait"
WAIT_DIRECTORY: Final = "/weave/wait"
WAIT_PROGRAM: Final = "w"
#: Its mount point in those containers. The second is used if the first is taken.
WAIT_MOUNTS: Final = ("/w", "/.weavewait")
#: Seconds after which the entrypoint starts without the network. A boot with hundreds of containers takes a
#: minute or two, and the proxy may start last.
WAIT_TIMEOUT_S: Final = 300

#: In the router's container and outside any volume, so that the password is removed with the container.
PASSWORD_FILE: Final = "/weave/password"

# Docker network and drivers
MESH_DRIVER: Final = "weavemesh"
GLOBAL_DRIVER: Final = "weave"
#: The managed plugin, and therefore the driver of swarm networks. Docker refers to both by name and tag.
SWARM_DRIVER: Final = "weave:swarm"
#: The drivers of the plugin that is not managed.
PLUGIN_DRIVERS: Final = (MESH_DRIVER, GLOBAL_DRIVER)
ALL_DRIVERS: Final = (*PLUGIN_DRIVERS, SWARM_DRIVER)
MESH_NETWORK: Final = "weave"
#: The plugin's task that creates that network.
NETWORK_TASK: Final = "default network"
#: Our own addition to Docker's plugin protocol, used by `weave status`.
LEAKS_CALL: Final = "Weave.Leaks"
PLUGIN_SOCKET_DIRECTORY: Final = "/run/docker/plugins"
#: A path that never exists. It appears in Docker's error message when the plugin is not running.
ABSENCE_FILE: Final = "/the-weave-plugin-is-not-running"
#: The managed plugin's socket. On the host it is in a directory named after the plugin's ID.
SWARM_SOCKET: Final = "weave-swarm.sock"
MULTICAST_OPTION: Final = "works.weave.multicast"
ISOLATED_OPTION: Final = "works.weave.isolated"
SHARED_KEY_OPTION: Final = "works.weave.network"
#: The IPv6 subnet of a `weave network`. It is a driver option in stored definitions.
IPV6_OPTION: Final = "works.weave.ipv6-subnet"
#: The ranges of `weave network create --ip-range`: see net/ip_ranges.py.
IP_RANGE_OPTION: Final = "works.weave.ip-range"
MTU_OPTION: Final = "com.docker.network.driver.mtu"

# The Docker API proxy
PROXY_PORT: Final = 12375
PROXY_DIRECTORY: Final = "/var/run/weave"
PROXY_SOCKET: Final = "/var/run/weave/weave.sock"
#: Unix socket on the host where the proxy reports its listen addresses to any client.
PROXY_BEACON: Final = "/run/weave/proxy-addresses.sock"

#: The lock file of iptables-legacy, on the host and in the image.
IPTABLES_LOCK: Final = "/run/xtables.lock"

#: The character device that creates TAP devices.
TUN_CONTROL: Final = "/dev/net/tun"
#: Where we advise operators to list kernel modules. We never write it.
MODULES_FILE: Final = "/etc/modules-load.d/weave.conf"

# Connectivity tests: UDP and TCP port, administratively scoped multicast group, and address owner
TEST_PORT: Final = 6785
TEST_GROUP: Final = 0xEFFF5765  # 239.255.87.101
#: Starts a datagram that the responder echoes only if the sender replies to a ping.
TEST_PING_BACK: Final = b"weave: ping me"
TEST_OWNER: Final = "weave:test"

# Ports and defaults
MESH_PORT: Final = 6783
DNS_PORT: Final = 53
#: Where weaveDNS listens if another program needs port 53. It is unassigned, and only root can bind it.
SPARE_DNS_PORT: Final = 253
HTTP_ADDRESS: Final = "127.0.0.1:6784"
DEFAULT_RANGE: Final = "10.32.0.0/12"
DEFAULT_DOMAIN: Final = "weave.local."
#: Without the final dot (RFC 1035).
MAX_DNS_NAME_LENGTH: Final = 253

# Owners of addresses and DNS names that are not containers (docs/protocol/names.md)
EXPOSE_OWNER: Final = "weave:expose"
EXTERN_OWNER: Final = "weave:extern"
ANONYMOUS_OWNER: Final = "_"

#: The pairs of the plugin, the firewall's probes, `weave attach` and `weave attach-bridge`.
_OUR_VETH: Final = re.compile(r"vethw[lg][0-9a-f]+|vethwlt\d+[a-z]|vethwep[lg]\d+|vethweb[lg].+")
_NETWORK_BRIDGE = re.compile(r"br-([0-9a-f]{12})")


def host_link(endpoint_id: str) -> str:
    """Name of the end of an endpoint's veth pair that is on the bridge."""
    return f"vethwl{endpoint_id[:_ENDPOINT_DIGITS]}"


def guest_link(endpoint_id: str) -> str:
    """Name of the end of an endpoint's veth pair that Docker moves into the container."""
    return f"vethwg{endpoint_id[:_ENDPOINT_DIGITS]}"


def is_our_veth(name: str) -> bool:
    """Whether weave generates this name. A prefix would also match a user's `vethwlan` or `vethweb0`."""
    return _OUR_VETH.fullmatch(name) is not None


def image_name() -> str:
    return f"{IMAGE_REPOSITORY}:{__version__}"


def find_network_id(device: str) -> str | None:
    """Return the short Docker network ID in a default bridge name, `br-ID`; None for other names."""
    match = _NETWORK_BRIDGE.fullmatch(device)
    return match and match[1]


def make_local_mac(data: bytes) -> bytes:
    """Turn the first six bytes into a locally administered unicast MAC address."""
    return bytes((data[0] & 0xFC | 0x02,)) + data[1:6]
