"""A container finds its own IPv4 address in /etc/hosts from its first instruction on."""

from __future__ import annotations

import re

from tests.lab.harness.hosts import LabHost


def test_hostname_resolves_to_the_plain_address(launched_host: LabHost) -> None:
    host = launched_host
    host.run("weave network create --internal --subnet 10.48.0.0/24 shop")
    for options in ("--net weave", "--net weave -p 80 -h a.weave.local --read-only", "--net shop"):
        assert re.fullmatch(r"10\.[\d.]+", host.run(f"docker run --rm {options} busybox hostname -i"))

    def own_addresses() -> list[str]:
        return host.run("docker exec web awk '$2 == \"web\" {print $1}' /etc/hosts").split()

    host.run("docker run -d --init --name web -h web --net weave --ip 10.32.0.9 busybox sleep 1d")
    host.run("docker restart web && docker network connect --ip 10.48.0.9 shop web")
    assert own_addresses() == ["10.32.0.9", "10.48.0.9"]
    host.run("docker network create --subnet 10.49.0.0/24 plain")
    host.run("docker network connect --ip 10.49.0.9 plain web")
    host.run("docker network disconnect shop web && docker network disconnect plain web")
    # Older engines keep the line of any network that the container has left.
    assert own_addresses() in (["10.32.0.9"], ["10.32.0.9", "10.48.0.9", "10.49.0.9"])
    assert "plugin.hosts-files" not in host.sh("weave doctor -o json").stdout
