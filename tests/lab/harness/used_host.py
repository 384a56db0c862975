"""What an operator has put on a host over the years. Weave must neither misread nor change any of it.

None of it affects traffic, and no process runs for it.
"""

from __future__ import annotations

from contextlib import closing, suppress
from typing import TYPE_CHECKING, Final

from docker import APIClient
from docker.errors import NotFound

if TYPE_CHECKING:
    from tests.lab.harness.hosts import LabHost

#: The objects of a Compose project in a directory named `weave`.
CONTAINER: Final = "weave-app-1"
NETWORK: Final = "weave_default"
VOLUME: Final = "weave_data"
#: Not busybox, because tests remove their containers by that image.
_IMAGE: Final = "weave-app"
_EMPTY_ARCHIVE: Final = bytes(1024)
_LABELS: Final = {"com.docker.compose.project": "weave"}

#: For fork_server/client.py. The files that a test writes itself keep their usual modes.
VARIABLES: Final = {"FORK_UMASK": "077"}

#: The log prefix is cut inside a character, and the device's name is not UTF-8. Its MTU is never the lowest.
#: The rules have no ports, which iptables 1.8.7 would not list.
_ADD: Final = r"""set -e
cut=$'\xd0\x97\xd0' device=$'b\xfcro'
for program in iptables-restore ip6tables-restore; do $program -w --noflush <<END
*filter
:DOCKER-USER-WAN - [0:0]
-A DOCKER-USER-WAN -i eth0 -p tcp -j LOG --log-prefix "$cut"
-A DOCKER-USER-WAN -i eth0 -p tcp -j DROP
-A DOCKER-USER-WAN -o eth0 -m comment --comment "don't \"fix\" this: -i docker0 -j ACCEPT" -j RETURN
COMMIT
END
done
ip -batch - <<END
tuntap add $device mode tap
link set $device mtu 9000 up
route add 198.19.251.0/24 dev $device proto 77
route add blackhole 198.19.252.0/24 proto 77
route add default dev $device table 77 proto 77
route add unreachable ::/0 metric 77000 proto 77
END
"""
_REMOVE: Final = r"""
for program in iptables ip6tables; do $program -w -F DOCKER-USER-WAN; $program -w -X DOCKER-USER-WAN; done
ip link del $'b\xfcro'; ip route flush proto 77; ip -6 route flush proto 77
"""
_READ: Final = """
iptables -w -S DOCKER-USER-WAN; ip6tables -w -S DOCKER-USER-WAN | sed 's/^/IPv6 /'
ip route show table all proto 77
"""


class OperatorsThings:
    """Adds them to a running host."""

    def __init__(self, host: LabHost) -> None:
        self._host = host
        self.add_to_kernel()
        with closing(self._connect()) as docker:
            ipam = {"Config": [{"Subnet": "198.19.250.0/24"}]}
            docker.create_network(NETWORK, ipam=ipam, labels=_LABELS)  # type: ignore[arg-type]
            docker.create_volume(VOLUME, labels=_LABELS)
            config = docker.create_host_config(binds=[f"{VOLUME}:/weavedb"], network_mode=NETWORK)
            if not docker.images(_IMAGE):
                docker.import_image_from_data(_EMPTY_ARCHIVE, repository=_IMAGE)
            docker.create_container(_IMAGE, "app", name=CONTAINER, labels=_LABELS, host_config=config)
        self._data = host.disk / "docker/volumes" / VOLUME / "_data"
        (self._data / "notes").write_text("the only copy")
        self._added = self._read()

    def add_to_kernel(self) -> None:
        """Add what a reboot loses."""
        self._host.run(_ADD)

    def list_changes(self) -> list[str]:
        now = self._read()
        return sorted(f"{'new' if line in now else 'lost'}: {line}" for line in now ^ self._added)

    def remove(self) -> None:
        self._host.sh(_REMOVE)
        with closing(self._connect()) as docker:
            with suppress(NotFound):
                docker.remove_container(CONTAINER, force=True)
            with suppress(NotFound):
                docker.remove_network(NETWORK)
            with suppress(NotFound):
                docker.remove_volume(VOLUME)

    def _connect(self) -> APIClient:
        return APIClient(f"unix://{self._host.outside('/run/docker.sock')}")

    def _read(self) -> set[str]:
        with closing(self._connect()) as docker:
            containers = docker.containers(all=True, filters={"name": CONTAINER})
            networks = docker.networks(names=[NETWORK])
        kernel = self._host.sh(_READ).stdout
        return {
            *kernel.splitlines(),
            *(f"container {row['Names']} {row['Labels']} {row['State']}" for row in containers),
            *(f"network {row['Name']} {row['Labels']}" for row in networks),
            *(f"file {VOLUME}/{path.name}: {path.read_bytes()!r}" for path in self._data.glob("*")),
        }
