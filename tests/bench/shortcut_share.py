"""Counts which share of a container's frames takes the shortcut around the bridge."""

from __future__ import annotations

from tests.lab.harness.hosts import LabHost


def find_port(host: LabHost, pid: str) -> tuple[str, str]:
    """Return the bridge port and the MAC address of the container with this process."""
    line = host.run(f"nsenter -t {pid} -n ip -br link | grep ethwe")
    _, index, *_, mac, _ = line.replace("@if", " ").split()
    return host.run(f"ip -o link | grep -Po '^{index}: \\K\\w+'"), mac


class FrameCounter:
    """Counts the frames from and to one container, and those of them that pass the bridge.

    The shortcut's own counters disappear with its filters. So a later filter copies the remaining frames to
    a device that counts them. That makes these frames a little slower, and costs the others nothing.
    """

    def __init__(self, host: LabHost, pid: str) -> None:
        self._host, self._sink = host, f"sink{pid}"
        self._port, mac = find_port(host, pid)
        vxlan = host.run(f"ls /sys/class/net/{self._port}/master/brif | grep -E '^weave-?vx'")
        host.run(f"ip link add {self._sink} type veth peer name {self._sink}b")
        for end in (self._sink, f"{self._sink}b"):
            host.run(f"ip link set {end} addrgenmode none && ip link set {end} up")
        last_bytes = int(mac.replace(":", "")[4:], 16)
        for device, offset in ((self._port, 8), (vxlan, 2)):  # by source, by destination
            host.run(
                f"tc filter add dev {device} ingress pref 65531"
                f" bpf bytecode '4,32 0 0 {offset},21 0 1 {last_bytes},6 0 0 1,6 0 0 0'"
                f" action mirred egress mirror dev {self._sink}"
            )

    def read(self) -> tuple[int, int]:
        """Return the number of frames that passed the bridge, and of all frames."""
        files = f"{self._sink}/statistics/tx_packets {self._port}/statistics/[rt]x_packets"
        bridged, sent, received = map(int, self._host.run(f"cd /sys/class/net && cat {files}").split())
        return bridged, sent + received

    def close(self) -> None:
        self._host.run(f"ip link delete {self._sink}")
