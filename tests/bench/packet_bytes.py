"""Print the bytes of a host's IP packets in both directions, by kind, as JSON. Run on the host.

python -m tests.bench.packet_bytes SECONDS
"""

from __future__ import annotations

import json
import socket
import sys
import time
from collections import Counter
from contextlib import suppress

_ETH_P_ALL = 3
_ETH_P_IP = 0x0800
_SO_RCVBUFFORCE = 33


def _classify(packet: bytes) -> str:
    if packet[9] == socket.IPPROTO_TCP:
        return "TCP data" if len(packet) > 20 + 4 * (packet[32] >> 4) else "empty TCP"
    if int.from_bytes(packet[6:8]) & 0x3FFF:
        return "fragments"
    return "large UDP" if len(packet) > 1000 else "small UDP"


def main(seconds: int) -> None:
    counts: Counter[str] = Counter()
    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as capture:
        capture.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, 1 << 25)
        capture.bind(("eth0", _ETH_P_ALL))
        time.sleep(seconds)
        with suppress(BlockingIOError):
            while True:
                packet, (_, protocol, *_) = capture.recvfrom(1 << 16)
                if protocol == _ETH_P_IP:
                    counts[_classify(packet)] += len(packet)
    print(json.dumps(counts))


if __name__ == "__main__":
    main(int(sys.argv[1]))
