"""client.py SOCKET ARGUMENT...: has the fork server run `weave` in the place of this process.

It imports only built-in modules: `socket` alone would double its run time.
"""

import _socket
import marshal
import posix
import sys

if __name__ == "__main__":
    connection = _socket.socket(_socket.AF_UNIX)
    connection.connect(sys.argv[1])
    umask = posix.umask(0) | int(posix.environ.get(b"FORK_UMASK", b"0"), 8)
    connection.sendall(marshal.dumps((sys.argv[2:], posix.environ, posix.getcwd(), umask)))
    streams = b"".join(number.to_bytes(4, sys.byteorder) for number in range(3))
    connection.sendmsg([b"\0"], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, streams)])
    (status,) = connection.recv(1)
    sys.exit(status)
