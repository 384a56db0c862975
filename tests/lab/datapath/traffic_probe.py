"""The two ends of the traffic check in traffic.py. Runs on a host, with the standard library only.

traffic_probe.py serve ADDRESS                  prints the PID of a server in the background
traffic_probe.py send SOURCE TARGET KIND...     prints the failures
"""

import ctypes
import json
import os
import random
import socket
import struct
import subprocess
import sys
import threading
import time
from contextlib import suppress

#: The server's port for each user: root and nobody.
PORTS = {0: 7000, 65534: 7001}
CLOSED_PORT = 7009
PINGS = 20
TIMEOUT_S = 15
#: Its length is prime, so that displaced segments cannot match.
BLOCK = random.Random(1).randbytes(100_003)
BLOCKS = 20
#: A VPN, clouds, PPPoE, Ethernet and jumbo frames.
UPLINK_MTUS = (1280, 1450, 1460, 1492, 1500, 9001)
#: The headers of VXLAN, and of VXLAN in WireGuard.
OVERHEADS = (50, 110)


def become(user):
    """Make the user own this thread's new sockets. Unlike setuid, this still allows raw sockets."""
    ctypes.CDLL(None).setfsuid(user)


def open_socket(address, kind, protocol=0):
    sock = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind, protocol)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    sock.settimeout(TIMEOUT_S)
    return sock


def find_interface(address):
    links = json.loads(subprocess.check_output(["ip", "-j", "address", "show", "to", address]))
    return next(link["ifindex"] for link in links if link)


def find_group(address):
    return "ff05::7000" if ":" in address else "239.1.2.3"


def join_group(sock, address):
    group = socket.inet_pton(sock.family, find_group(address))
    if ":" in address:
        request = group + struct.pack("I", find_interface(address))
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_JOIN_GROUP, request)
    else:
        sock.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, group + socket.inet_aton(address))


def serve_datagrams(sock):
    while True:
        with suppress(OSError):
            sock.sendto(*sock.recvfrom(65535))


def serve_downloads(listener, user):
    become(user)
    while True:
        with suppress(OSError), listener.accept()[0] as connection:
            connection.sendall(BLOCK * BLOCKS)


def serve(address):
    threads = []
    for user, port in PORTS.items():
        become(user)
        udp = open_socket(address, socket.SOCK_DGRAM)
        listener = open_socket(address, socket.SOCK_STREAM)
        become(0)
        udp.bind(("", port))
        join_group(udp, address)
        listener.bind((address, port))
        listener.listen()
        threads.append(threading.Thread(target=serve_datagrams, args=(udp,)))
        threads.append(threading.Thread(target=serve_downloads, args=(listener, user)))
    if pid := os.fork():
        sys.stdout.write(f"{pid}\n")
        return
    os.setsid()
    os.closerange(0, 3)
    for thread in threads:
        thread.start()


def ping(source, target, port):
    is_ipv6 = ":" in target
    protocol, request, reply = (socket.IPPROTO_ICMPV6, 128, 129) if is_ipv6 else (socket.IPPROTO_ICMP, 8, 0)
    with open_socket(target, socket.SOCK_RAW, protocol) as sock:
        for number in range(PINGS):
            checksum = ~((request << 8) + port + number) & 0xFFFF
            sock.sendto(struct.pack(">BxHHH", request, checksum, port, number), (target, 0))
            time.sleep(0.05)
        missing = {(reply, port, number) for number in range(PINGS)}
        with suppress(TimeoutError):
            while missing:
                missing.discard(struct.unpack_from(">B3xHH", sock.recv(2000), 0 if is_ipv6 else 20))
    assert not missing, f"{len(missing)} of {PINGS} lost: {sorted(number for _, _, number in missing)}"


def expect_refusal(target, kind):
    with open_socket(target, kind) as sock, suppress(ConnectionRefusedError):
        sock.connect((target, CLOSED_PORT))
        sock.send(b"anyone?")
        sock.recv(1)
        raise AssertionError("not refused")


def closed_tcp(source, target, port):
    expect_refusal(target, socket.SOCK_STREAM)


def closed_udp(source, target, port):
    expect_refusal(target, socket.SOCK_DGRAM)


def download(source, target, port):
    with open_socket(target, socket.SOCK_STREAM) as sock:
        sock.connect((target, port))
        received = sock.makefile("rb").read()
    assert received == BLOCK * BLOCKS, f"{len(received)} bytes differ from those sent"


def fragments(source, target, port):
    datagram = BLOCK[:9000]
    with open_socket(target, socket.SOCK_DGRAM) as sock:
        sock.sendto(datagram, (target, port))
        assert sock.recv(65535) == datagram, "the response differs"


def sizes(source, target, port):
    """Datagrams around the MTU that each uplink gives to containers, and one of many fragments."""
    headers = 48 if ":" in target else 28
    largest = [uplink - overhead - headers for uplink in UPLINK_MTUS for overhead in OVERHEADS]
    with open_socket(target, socket.SOCK_DGRAM) as sock:
        for size in (*sorted(fitting + more for fitting in largest for more in (0, 1)), 20_000):
            sock.sendto(BLOCK[:size], (target, port))
            try:
                assert sock.recv(65535) == BLOCK[:size], f"the response of {size} bytes differs"
            except TimeoutError:
                raise AssertionError(f"a datagram of {size} bytes is lost") from None


def multicast(source, target, port):
    with open_socket(target, socket.SOCK_DGRAM) as sock:
        sock.bind((source, 0))  # in IPv4, this also selects the interface
        if ":" in source:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_IF, find_interface(source))
        sock.sendto(b"anyone?", (find_group(source), port))
        while sock.recvfrom(100)[1][0] != target:
            pass


KINDS = {
    probe.__name__: probe for probe in (ping, closed_tcp, closed_udp, download, fragments, sizes, multicast)
}


def send(source, target, *kinds):
    source.encode("idna")  # loads the codec while we can still read an installation in root's home
    for user, port in PORTS.items():
        become(user)
        for kind in kinds:
            try:
                KINDS[kind](source, target, port)
            except (OSError, AssertionError) as error:
                sys.stdout.write(f"{kind} as user {user}: {error}\n")


if __name__ == "__main__":
    {"serve": serve, "send": send}[sys.argv[1]](*sys.argv[2:])
