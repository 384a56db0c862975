"""Runs in a container's network namespace: `answer` replies to datagrams, `ask ADDRESS` prints the reply.

Like most programs that look for their peers, neither names an interface.
"""

import socket
import sys

GROUP = "239.1.2.3"
PORT = 4446


def answer(sock):
    sock.bind(("", PORT))
    sock.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton(GROUP) + bytes(4))
    while True:
        sock.sendto(b"heard", sock.recvfrom(9000)[1])


def ask(sock, address):
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
    sock.settimeout(0.5)
    for _ in range(10):
        sock.sendto(b"anyone?", (address, PORT))
        try:
            return sock.recv(9000).decode()
        except TimeoutError:
            continue
    return "alone"


if __name__ == "__main__":
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
        if sys.argv[1] == "answer":
            answer(udp)
        sys.stdout.write(f"{ask(udp, sys.argv[2])}\n")
