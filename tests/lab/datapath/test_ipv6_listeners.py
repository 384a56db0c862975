"""Every listen address can be IPv6, with the same access checks as in IPv4."""

from __future__ import annotations

import json

import pytest

from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.checks import until
from tests.lab.programs.dns_client import a, ask

_QUESTIONS = [a(name, how) for name in ("www.example.com.", "db.weave.local.") for how in ("udp", "tcp")]
_RESOLVED = [("NOERROR", ["192.0.2.9"])] * 2 + [("NOERROR", ["10.9.9.9"])] * 2
_REFUSED = [("REFUSED", [])] * 2 + _RESOLVED[2:]
_WEAVE = "WEAVE_HTTP_ADDR='[::1]:6784' weave"
_STATUS_OF = "curl -gs --noproxy '*' -o /dev/null -w '%{http_code}'"


@pytest.mark.night
def test_all_listeners_take_ipv6(lab: Lab, two_hosts: tuple[LabHost, LabHost]) -> None:
    host, outsider = two_hosts
    for machine in two_hosts:
        lab.set_families(machine, 4, 6)
    address = lab.switch.address6(1)
    host.run("cp /etc/resolv.conf /etc/resolv.before && echo nameserver $HOST2 >/etc/resolv.conf")
    upstream = outsider.run("python -m tests.lab.programs.dns_client serve $HOST2 >/dev/null 2>&1 & echo $!")
    try:
        host.run(
            f"WEAVE_HTTP_CHANGES=root {_WEAVE} launch --status-addr '[::]:6782' -H 'tcp://[::1]:12375'"
            f" --metrics-addr '[{address}]:9100' --dns-listen-address '[::]:53'"
            " --dns-allow-recursion $HOST2/32",
            timeout=300,
        )
        assert outsider.run(f"{_STATUS_OF} 'http://[{address}]:6782/status'") == "200"
        assert outsider.run(f"{_STATUS_OF} 'http://[{address}]:9100/metrics'") == "200"
        change = f"{_STATUS_OF} -d peer=127.0.0.9 'http://[::1]:6784/forget'"
        assert host.run(change) == "200"
        assert host.run(f"{change} -H 'Host: example.com'") == "403"

        host.run(f"{_WEAVE} dns-add 10.9.9.9 -h db.weave.local")
        until(lambda: ask(host, *_QUESTIONS, server="::1") == _RESOLVED, 20, "the host resolves all names")
        assert ask(host, *_QUESTIONS, server=address) == _RESOLVED
        # By route, the kernel would respond from 127.0.0.1.
        assert ask(host, *_QUESTIONS, server="127.0.0.2") == _RESOLVED
        assert ask(outsider, *_QUESTIONS, server=host.ip) == _RESOLVED
        assert ask(outsider, *_QUESTIONS, server=address) == _REFUSED
        lookup = f"docker $({_WEAVE} config) run --rm busybox nslookup -type=a www.example.com"
        assert "192.0.2.9" in host.run(lookup)

        host.run(
            f"{_WEAVE} relaunch --dns-listen-address '[{address}]:53' --dns-allow-recursion $HOST2_IPV6/128",
            timeout=300,
        )
        until(lambda: ask(outsider, *_QUESTIONS, server=address) == _RESOLVED, 20, "recursion is allowed")
        assert host.run(f"{_WEAVE} dns-lookup db") == "10.9.9.9"
        assert f"--dns={address}" in host.run(f"{_WEAVE} dns-args").split()
        doctor = json.loads(host.sh(f"{_WEAVE} doctor -o json", timeout=180).stdout)["data"]
        for finding in doctor["findings"]:
            if finding["code"].startswith(("access", "dns", "firewall", "ports", "router")):
                assert finding["verdict"] in ("ok", "note"), finding
        assert host.run(f"setpriv --reuid 65534 {change}") == "403"
    finally:
        outsider.run(f"kill {upstream}")
        host.run("mv /etc/resolv.before /etc/resolv.conf")
        host.run(f"{_WEAVE} reset --force", timeout=120)
