"""A resolver that blocks a name, as Pi-hole does."""

from tests.lab.needs import CACHE

BLOCKED = "192.0.2.254"


def start_filter(host, options, address=None):
    """Run dnsmasq in a container that publishes its port, so its queries come from another address."""
    port = f"{address or host.ip}:53:53"
    root = CACHE / "daemons"
    mounts = " ".join(
        f"-v {path}:{path}:ro" for path in ("/lib", "/lib64", "/etc/ld.so.cache", "/etc/passwd", root)
    )
    host.run(
        f"docker rm -f filter; docker run -d --init --name filter --net=apps {mounts}"
        f" -p {port}/udp -p {port}/tcp busybox {root}/usr/sbin/dnsmasq -d --cache-size=0"
        f" --address=/ads.example.com/{BLOCKED} {options}"
    )
