"""The plugin's cleanup leaves the user's devices alone."""

import asyncio

from weave_cli.plugin import veth_pairs


def test_only_generated_names_can_be_orphans(monkeypatch):
    monkeypatch.setattr(veth_pairs, "list_link_names", lambda _: ["vethwl0123abcde", "vethwlan0"])
    pairs = veth_pairs.VethPairs(journal=None, startup=None, router=None)
    assert asyncio.run(pairs.list_unknown(())) == {"vethwl0123abcde"}
