"""`weave dns-lookup` suggests NAME.NETWORK for a name that only containers can resolve."""

import asyncio
import json

from weave_cli.cli.commands import dns_actions


async def test_a_service_is_suggested_with_each_of_its_networks(mesh, monkeypatch, capsys):
    (host,) = await mesh.launch(1)
    for number, network in enumerate(("shop", "blog", "a; b"), 1):
        endpoint = {
            "NetworkID": f"key:{number}",
            "Network": network,
            "Addresses": [f"10.32.{number}.2"],
            "Names": ["DB"],
        }
        record = {"ContainerID": str(number) * 64, "Name": f"db{number}", "Endpoints": [endpoint]}
        await host.call("PUT", f"/container/{record['ContainerID']}", record=json.dumps(record))
    monkeypatch.setenv("WEAVE_HTTP_ADDR", host.api)

    async def look_up(name):
        await asyncio.to_thread(dns_actions.dns_lookup, name=name)
        return capsys.readouterr()

    for name in ("db", "Db.weave.local."):
        output, notice = await look_up(name)
        assert not output
        assert [line.strip() for line in notice.splitlines()[-3:]] == [
            "weave dns-lookup 'db.a; b'",
            "weave dns-lookup db.blog",
            "weave dns-lookup db.shop",
        ]
    assert await look_up("db.shop") == ("10.32.1.2\n", "")
    assert "does not know cache" in (await look_up("cache")).err
