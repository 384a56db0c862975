"""On a router with --only-networks, commands and pages give the names that weaveDNS resolves."""

import asyncio
import json

from tests.unit.router.assembled.hosts import settle
from tests.unit.router.assembled.test_only_networks import launch_pair
from weave_cli.cli.commands import dns_actions
from weave_cli.cli.framework import suggestions
from weave_cli.cli.status import json_output
from weave_cli.cli.status.name_table import draw_names
from weave_cli.net.addresses import parse_cidr
from weave_cli.router.dns.registry.resolution import UNKNOWN_CLIENT, Client
from weave_cli.router.dns.server.clients import ClientFinder
from weave_cli.router.http import status_text
from weave_cli.router.http.status_page import make_overview

_ON_EDGE = "127.0.0.2"
_SERVED = {
    "app.weave.local": "10.32.1.2",
    "mine.edge.weave.local": "192.0.2.1",
    "hub.edge.weave.local": "10.32.1.3",
    "added.edge.weave.local": "10.32.1.3",
    "moved.edge.weave.local": "10.32.1.9",
}


async def launch_home(mesh, monkeypatch):
    client = Client((parse_cidr("10.32.1.0/24"),), ("vethwlapp",))
    monkeypatch.setattr(
        ClientFinder, "find", lambda _, peer: client if peer[0] == _ON_EDGE else UNKNOWN_CLIENT
    )
    server, home = await launch_pair(mesh)
    await home.run_container("app", network="edge", address="10.32.1.2")
    await home.call("PUT", "/name/weave:extern/192.0.2.1", fqdn="mine.edge.weave.local")
    for number, name in enumerate(("hub", "mine", "moved", "hidden"), 3):
        await server.run_container(name, network="edge", address=f"10.32.1.{number}")
    await server.run_container("far", network="edge", address="192.0.2.7")
    await server.run_container("desk", network="office", address="10.32.2.3")
    for name, address in {
        "nas": "192.0.2.66",
        "app": "10.32.1.66",
        "added.edge": "10.32.1.3",
        "moved.edge": "10.32.1.9",
        "hidden.edge": "192.0.2.66",
    }.items():
        await server.call("PUT", f"/name/weave:extern/{address}", fqdn=f"{name}.weave.local")
    await settle()
    return home


async def test_status_lists_exactly_the_names_that_resolve(mesh, monkeypatch):
    home = await launch_home(mesh, monkeypatch)
    report = json.loads(json.dumps(home.report()))
    announced = {entry["Hostname"].removesuffix(".weave.local.") for entry in report["DNS"]["Entries"]}
    resolved = {}
    for name in {f"{name}{zone}.weave.local" for name in announced for zone in ("", ".edge", ".office")}:
        for address in (await home.resolve(name, source=_ON_EDGE)).data:
            resolved[name] = address
    assert resolved == {**_SERVED, "app.edge.weave.local": "10.32.1.2"}

    entries = json_output.dns(report)["entries"]
    assert {entry["name"].rstrip("."): entry["address"] for entry in entries} == _SERVED
    lines = map(str.split, status_text.dns(report).splitlines())
    assert {f"{name}.weave.local": address for name, address, *_ in lines} == _SERVED
    page = make_overview(report, ())
    rows = [row for host in page["hosts"] for row in host["containers"]]
    assert {name: row["address"] for row in rows for name in row["names"]} == _SERVED
    *table, _, note = draw_names(report)
    assert {word.rstrip(",") for line in table for word in line.split() if "weave.l" in word} == set(_SERVED)
    assert "only as NAME.NETWORK.weave.local" in note and note in page["notes"]
    monkeypatch.setattr(suggestions, "_report", lambda _: report)
    assert dict(suggestions.qualified_names(None)) == _SERVED


async def test_dns_lookup_gives_the_reason_and_the_name_that_works(mesh, monkeypatch, capsys):
    home = await launch_home(mesh, monkeypatch)
    monkeypatch.setenv("WEAVE_HTTP_ADDR", home.api)

    async def look_up(name):
        await asyncio.to_thread(dns_actions.dns_lookup, name=name)
        output, notice = capsys.readouterr()
        return output, " ".join(notice.split())

    assert await look_up("app") == ("10.32.1.2\n", "")
    for name, advice in {
        "hub": "In containers on network edge, hub.edge.weave.local resolves to 10.32.1.3.",
        "hub.weave.local": "hub.edge.weave.local resolves to 10.32.1.3.",
        "hub.edge.weave.local": "only in containers on its network",
        "nas": "weave dns-add ADDRESS -h nas.weave.local",
        "desk": "Connect its container to a listed network",
        "app.edge.weave.local": "resolves only in containers on network edge",
        "nothing": "weaveDNS does not know nothing",
    }.items():
        output, notice = await look_up(name)
        assert not output and advice in notice, name


async def test_dns_add_says_that_a_wildcard_does_not_resolve_here(mesh, monkeypatch, capsys):
    home = await launch_home(mesh, monkeypatch)
    monkeypatch.setenv("WEAVE_HTTP_ADDR", home.api)
    await asyncio.to_thread(dns_actions.dns_add, arguments=("192.0.2.9",), fqdn="*.site.weave.local")
    assert "resolves on other hosts, but not on this one" in " ".join(capsys.readouterr().err.split())
    assert await home.resolve("www.site.weave.local") == ("NXDOMAIN", [])
