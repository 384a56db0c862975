"""Two guests on a bridge of the host's own, as with KVM or LXC, and probes of docker_gwbridge's isolation."""

ADD_GUESTS = """set -e
ip link add br0 up type bridge
for number in 1 2; do
    ip netns add guest$number
    ip link add vnet$number up master br0 type veth peer name eth0 netns guest$number
    ip -n guest$number address add 203.0.113.$number/24 dev eth0
    ip -n guest$number link set eth0 up
done
"""


def guests_connect(host):
    return host.sh("ip netns exec guest1 busybox ping -c1 -W3 203.0.113.2").status == 0


def _inside(host, container):
    pid = host.run(f"docker inspect -f '{{{{.State.Pid}}}}' {container}")
    return f"nsenter --net --target {pid}"


def list_open_paths(host, source, target, *, clears_flags=True):
    """Return how one container's packets reach the other's address on docker_gwbridge.

    clears_flags: clear the router's port flags first, as in the moment before it has set them.
    """
    sender, receiver = _inside(host, source), _inside(host, target)
    gateway, device = host.run(f"{sender} ip route show default").split()[2:5:2]
    host.run(f"{sender} busybox ping -c1 -W10 {gateway}")
    address = host.run(f"{receiver} ip route get {gateway}").partition(" src ")[2].split()[0]
    count = f"{receiver} nstat -asz IcmpInEchos"
    paths = []
    for path, via in (("bridged", ""), ("routed", f"via {gateway}")):
        before = host.run(count)
        if clears_flags:
            host.run("ls /sys/class/net/docker_gwbridge/brif | xargs -n1 bridge link set isolated off dev")
        host.run(f"{sender} ip route add {address} {via} dev {device}")
        host.sh(f"{sender} busybox ping -c1 -W1 {address}")
        host.run(f"{sender} ip route del {address}")
        if host.run(count) != before:
            paths.append(path)
    return paths
