"""A client dies while its streams are full in both directions."""

from tests.lab.helpers.checks import until
from tests.lab.helpers.remote_docker import has_no_helper

#: Writes to a port without reading, until nothing more is accepted. Then it waits for a reset.
_FILL = """
import select, socket, sys
sock = socket.create_connection(("127.0.0.1", int(sys.argv[1])))
while select.select([], [sock], [], 2)[1]:
    sock.send(bytes(65536), socket.MSG_DONTWAIT)
print("full", flush=True)
poll = select.poll()
poll.register(sock, select.POLLERR)
poll.poll()
"""


def test_container_can_be_stopped_after_its_client_has_died(launched_host):
    host = launched_host
    run = "docker $(weave config) run -i --init --log-driver none --name full busybox cat"
    host.sh(f"yes | {run} | {{ head -c 1; sleep 3; }}")
    host.run("docker stop -t 1 full && docker rm full", timeout=30)
    assert host.run(f"echo half-closed | {run}") == "half-closed"


def test_forward_passes_on_the_death_of_a_client_and_its_own(joined_pair):
    host, _ = joined_pair
    host.run("cat >/tmp/fill.py", stdin=_FILL)
    host.run("docker run -d --init --name echo --net=shop busybox nc -ll -p 7000 -e cat")
    with host.terminal("echo $$ >/tmp/forward.pid; exec weave forward echo:7000 7000") as forward:
        forward.wait_for("Forwarding")
        with host.terminal("exec python3 /tmp/fill.py 7000") as client:
            client.wait_for("full")
            assert _is_connected(host)
        until(lambda: not _is_connected(host), 30, "the server's connection ends")
        with host.terminal("exec python3 /tmp/fill.py 7000") as client:
            client.wait_for("full")
            host.run("kill -9 $(cat /tmp/forward.pid)")
            assert client.wait_for_end() == 0
    until(lambda: has_no_helper(host) and not _is_connected(host), 30, "nothing is left")


def _is_connected(host):
    return "ESTABLISHED" in host.run("docker exec echo netstat -tn")
