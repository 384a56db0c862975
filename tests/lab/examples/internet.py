"""A lab host that stands for the internet: a name server, `pebble` as the ACME server, and a visitor."""

from __future__ import annotations

import json
import ssl
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Final

from tests.lab.harness import debian
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.needs import CACHE

_ROOT: Final = CACHE / "pebble"
_AUTHORITY: Final = "acme.example.com"
_PEBBLE: Final = {
    "listenAddress": ":14000",
    "managementListenAddress": "127.0.0.1:15000",
    "certificate": "/tmp/acme.pem",
    "privateKey": "/tmp/acme.key",
    "httpPort": 80,
    "tlsPort": 443,
    # Traefik can be made to renew each minute what expires within 20 minutes.
    "certificateValidityPeriod": 19 * 60,
}


class Internet:
    def __init__(self, host: LabHost) -> None:
        self.host = host
        self.directory_url = f"https://{_AUTHORITY}:14000/dir"

    def serve_names(self, addresses: Mapping[str, str], *clients: LabHost) -> None:
        """Start the name server, and make these hosts use it."""
        unused = ("defaultIPv4", "defaultIPv6", "http01", "https01", "tlsalpn01")
        options = " ".join(f"-{name}=" for name in unused)
        self.host.run(f"{_ROOT}/usr/bin/pebble-challtestsrv -dns01 :53 {options} >/tmp/dns.log 2>&1 &")
        until(lambda: self.host.run("ss -Hltn sport 8055"), 60, "the name server listens")
        for name, address in {**addresses, _AUTHORITY: self.host.ip}.items():
            record = json.dumps({"host": name, "addresses": [address]})
            self.host.run("curl -sSf -d @- 127.0.0.1:8055/add-a", stdin=record)
        for host in (self.host, *clients):
            host.run(f"echo nameserver {self.host.ip} >/etc/resolv.conf")

    def start_authority(self) -> str:
        """Start the ACME server, and return the certificate that its clients must trust."""
        self.host.run(
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=acme"
            f" -addext subjectAltName=DNS:{_AUTHORITY} -keyout /tmp/acme.key -out /tmp/acme.pem"
        )
        self.host.outside("/tmp/pebble.json").write_text(json.dumps({"pebble": _PEBBLE}))
        # By default, pebble delays or skips validations, and rejects valid requests at random.
        self.host.run(
            "PEBBLE_VA_NOSLEEP=1 PEBBLE_AUTHZREUSE=0 PEBBLE_WFE_NONCEREJECT=0"
            f" {_ROOT}/usr/bin/pebble -config /tmp/pebble.json"
            f" -dnsserver {self.host.ip}:53 >/tmp/pebble.log 2>&1 & echo $! >/tmp/pebble.pid"
        )
        fetch_root = "curl -sSfk https://127.0.0.1:15000/roots/0 | tee /tmp/root.pem"
        until(lambda: self.host.run(fetch_root), 60, "the ACME server has a root certificate")
        return self.host.run("cat /tmp/acme.pem")

    def stop_authority(self) -> None:
        self.host.run("kill -KILL $(cat /tmp/pebble.pid)")

    @contextmanager
    def block_authority(self) -> Iterator[None]:
        rule = "INPUT -p tcp --dport 14000 -j REJECT --reject-with tcp-reset"
        self.host.run(f"iptables -I {rule}")
        yield
        self.host.run(f"iptables -D {rule}")

    def disconnect_clients(self) -> None:
        """Close the ACME server's connections, so that its clients must look up its name again."""
        connections = "-Ht state established sport 14000"
        self.host.run(f"ss --kill {connections}")
        assert not self.host.run(f"ss {connections}")

    def read_issue_time(self, site: str) -> float:
        """When the certificate that a site presents was issued, in Unix seconds."""
        start = self.host.run(
            f"openssl s_client -connect {site}:443 -CAfile /tmp/root.pem -verify_return_error </dev/null"
            " | openssl x509 -noout -startdate"
        )
        return ssl.cert_time_to_seconds(start.removeprefix("notBefore="))

    def count_accounts(self) -> int:
        """How many accounts the ACME server has registered."""
        return int(self.host.run("grep -c 'accounts in memory' /tmp/pebble.log"))

    def upload_slowly(self, url: str, seconds: int) -> str:
        """Send one byte per second, and return the response."""
        return self.host.run(
            f"for _ in $(seq {seconds}); do printf x; sleep 1; done | curl -sS --cacert /tmp/root.pem"
            f" -X POST -T - -H 'Content-Length: {seconds}' -H Transfer-Encoding: -H Expect: {url}",
            timeout=seconds + 120,
        )

    def visit(self, command: str, *, stdin: str = "") -> str:
        """Run a command line of curl that trusts only the ACME server's root certificate."""
        return self.host.run(f"CURL_CA_BUNDLE=/tmp/root.pem {command} -sS -m 10", stdin=stdin)


@contextmanager
def internet_beside(host: LabHost) -> Iterator[Internet]:
    debian.unpack_once(["pebble"], _ROOT)
    neighbor = host.neighbor(100)
    try:
        yield Internet(neighbor)
    finally:
        neighbor.power_off()
