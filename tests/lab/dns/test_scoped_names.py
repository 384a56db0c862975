"""Names that belong to a network, across hosts: two projects that each have a `db`."""

from __future__ import annotations

import re
from functools import partial

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import start
from tests.lab.programs.dns_client import a, ask

_DNS = "--dns=172.17.0.1 --dns-search=weave.local"


def lookup(host: LabHost, container: str, name: str) -> list[str]:
    """The addresses that the container gets through Docker's resolver; ["NXDOMAIN"] for that response."""
    output = host.sh(f"docker exec {container} nslookup -type=a {name}").stdout
    addresses = re.findall(r"Address: *(\d[\d.]+)", output.partition("Name:")[2])
    return sorted(addresses) or re.findall("NXDOMAIN", output)[:1]


def wait_for(host: LabHost, container: str, name: str, *addresses: str) -> None:
    wanted = sorted(addresses)
    until(lambda: lookup(host, container, name) == wanted, 30, f"{name} is {wanted} for {container}")


def test_each_network_has_its_own_names(joined_pair: tuple[LabHost, LabHost]) -> None:
    one, two = joined_pair
    one.run("weave network create blog")
    shop_db = start(one, "db", "--net=shop --network-alias=sql.example.com")
    blog_db = start(one, "blog-db-1", "--net=blog --network-alias=db")
    far = start(one, "api1", "--net=shop --network-alias=api")
    near = start(two, "shopper", f"--net=shop --network-alias=api {_DNS}")
    start(two, "blogger", f"--net=blog {_DNS}")

    # The container that is named db has an explicit name, too, but the other network has its own db.
    wait_for(two, "shopper", "db", shop_db)
    wait_for(two, "blogger", "db", blog_db)
    for name in ("db.", "db.shop.", "sql.example.com.", "sql.example.com.weave.local."):
        assert lookup(two, "shopper", name) == [shop_db], name
    for name in ("db.shop.weave.local.", "sql.example.com.weave.local.", "api"):
        assert lookup(two, "blogger", name) == ["NXDOMAIN"], name
    wait_for(two, "blogger", "api1.weave.local.", far)  # explicit, and no name of its own network
    first_query = two.run(f"docker run --rm --net=blog {_DNS} busybox nslookup -type=a db.")
    assert blog_db in first_query and shop_db not in first_query

    # Docker answers the short name with the local replica; the full name has all of them.
    full = "api.shop.weave.local."
    wait_for(two, "shopper", full, near, far)
    assert lookup(two, "shopper", "api.") == [near]
    assert sorted(two.run(f"weave dns-lookup {full}").split()) == sorted([near, far])

    one.run("weave dns-add 192.0.2.1 -h '*.apps.weave.local'")
    wait_for(two, "blogger", "x.y.apps.weave.local.", "192.0.2.1")
    assert ask(two, a("apps.weave.local."), a("api.weave.local.")) == [("NOERROR", []), ("NXDOMAIN", [])]
    one.run("weave dns-remove 192.0.2.1 -h '*.apps.weave.local'")

    # Neither the router of the name nor that of the client loses it by restarting.
    for host in joined_pair:
        host.run("docker restart weave")
        until(partial(ask, host, a("db.weave.local.")), 30, "weaveDNS responds")
        until(lambda: lookup(two, "blogger", "db.") == [blog_db], 30, "the name resolves again")

    one.run("docker rm -f blog-db-1")
    wait_for(two, "blogger", "db.", "NXDOMAIN")
    wait_for(two, "shopper", "db.", shop_db)
