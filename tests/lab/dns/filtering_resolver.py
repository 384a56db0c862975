"""A resolver that blocks a name, as Pi-hole does."""

from tests.lab.needs import CACHE

BLOCKED = "192.0.2.254"


def start_filter(host, options):
    """Run dnsmasq in a container that publishes its port, so its queries come from another address."""
    root = CACHE / "daemons"
    mounts = " ".join(
        f"-v {path}:{path}:ro" for path in ("/lib", "/lib64", "/etc/ld.so.cache", "/etc/passwd", root)
    )
    host.run(
        f"docker rm -f filter; docker run -d --init --name filter --net=apps {mounts}"
        f" -p {host.ip}:53:53/udp -p {host.ip}:53:53/tcp busybox {root}/usr/sbin/dnsmasq -d --cache-size=0"
        f" --address=/ads.example.com/{BLOCKED} {options}"
    )
