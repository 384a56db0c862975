"""Router and plugin lose their databases while containers run, and Docker starts them again."""

from __future__ import annotations

from tests.lab.asking import address, launch_joined, meets, start
from tests.lab.checks import until
from tests.lab.hosts import LabHost

_IN_VOLUME = "cd $(docker volume inspect -f '{{.Mountpoint}}' weavedb) && "


def attach(host: LabHost, name: str) -> str:
    return host.run(f"docker run -d --init --name {name} busybox sleep 1d >/dev/null && weave attach {name}")


def test_addresses_in_use_are_not_allocated_again(two_hosts: tuple[LabHost, LabHost]) -> None:
    one, two = two_hosts
    launch_joined(two_hosts)
    attached, plugged = attach(one, "attached"), start(one, "plugged")
    one.run("eval $(weave env) && docker run -d --init --name proxied busybox sleep 1d")
    proxied = address(one, "proxied")
    in_use = [attached, plugged, proxied, one.run("weave expose"), start(two, "remote")]

    for number, (daemons, damage) in enumerate(
        (
            ("weave", "truncate -s 0 weave.db-wal"),
            ("weave weaveplugin", "rm weave.db* share.json plugin/plugin.db*"),
        )
    ):
        one.run(f"docker kill {daemons} && {_IN_VOLUME} {damage} && docker start {daemons}")
        until(lambda: one.run("weave status"), 60, "the router is ready")
        meets(one, 1, timeout=90)
        in_use += [attach(one, f"attached{number}"), start(one, f"plugged{number}")]
        assert len(set(in_use)) == len(in_use), (damage, in_use)
        for taken in (attached, plugged, proxied):
            refused = one.sh(f"docker run --rm --net=weave --ip {taken} busybox true")
            assert refused.status == 125 and "in use" in refused.stderr, (damage, refused)
        until(lambda: one.run("weave dns-lookup proxied") == proxied, 60, "the names are back")
        until(
            lambda: "weave:recovered" not in one.run("curl -sf 127.0.0.1:6784/ip"), 60, "all owners are known"
        )

    assert one.run("weave attach attached") == attached
    assert f"{len(in_use) - 1} addresses in use, each recorded" in one.sh("weave doctor").stdout
