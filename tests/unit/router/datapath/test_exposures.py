from __future__ import annotations

import asyncio
from pathlib import Path
from unittest.mock import Mock

import pytest

from weave_cli.base import host_files
from weave_cli.base.errors import StoreError
from weave_cli.host.firewall.facts import Exposure
from weave_cli.host.system.pending_exposures import read_pending, save_pending
from weave_cli.net.addresses import parse_cidr
from weave_cli.net.ipv6 import Ipv6Subnets
from weave_cli.router.datapath import exposures as exposures_module
from weave_cli.router.datapath.exposures import (
    ExposureManager,
    decode_exposures,
    decode_sources,
    encode_exposures,
    merge_exposures,
)
from weave_cli.store.database import Store

ONE, TWO, THREE = (parse_cidr(text) for text in ("10.1.0.1/16", "10.2.0.1/16", "10.3.0.1/16"))
SAVED = (Exposure(ONE), Exposure(TWO, masquerades=False))


def test_stored_text_round_trips() -> None:
    text = encode_exposures("boot", SAVED)
    assert text == "boot 10.1.0.1/16=masquerade 10.2.0.1/16=plain"
    assert decode_exposures(text) == ("boot", SAVED)
    assert decode_exposures("") == ("", ())
    assert decode_exposures("boot nonsense=plain 10.1.0.1/16=masquerade") == ("boot", SAVED[:1])


def test_all_addresses_are_restored_after_a_reboot() -> None:
    assert merge_exposures(SAVED, None, is_same_boot=False) == {ONE: SAVED[0], TWO: SAVED[1]}
    assert list(merge_exposures(SAVED, (THREE,), is_same_boot=False)) == [ONE, TWO, THREE]


def test_changes_made_without_a_router_are_kept() -> None:
    assert merge_exposures(SAVED, (TWO, THREE), is_same_boot=True) == {
        TWO: Exposure(TWO, masquerades=False),
        THREE: Exposure(THREE),
    }
    assert merge_exposures(SAVED, (), is_same_boot=True) == {}


class Upkeep:
    wanted: tuple[Exposure, ...] = ()

    async def set_exposures(self, exposures: tuple[Exposure, ...]) -> None:
        self.wanted = exposures


@pytest.mark.parametrize(
    ("present", "expected"), [(None, [ONE, TWO]), ((ONE,), [ONE]), ((), [])], ids=["no bridge", "one", "none"]
)
def test_addresses_are_restored_at_startup(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    present: tuple[object, ...] | None,
    expected: list[object],
) -> None:
    monkeypatch.setattr(exposures_module, "remove_exposed", lambda _: True)
    monkeypatch.setattr(exposures_module, "read_exposed", lambda: None)
    monkeypatch.setattr(exposures_module, "list_closed_exposures", list)

    async def restart() -> Upkeep:
        store = Store(tmp_path / "weave.db")
        first = ExposureManager(store, Upkeep().set_exposures, store.commit, Ipv6Subnets())
        await first.recall()
        for cidr in (ONE, TWO, THREE):
            await first.expose(cidr, masquerades=True, allow_from=(cidr.subnet,))
        await first.hide(THREE)
        store.close()
        monkeypatch.setattr(exposures_module, "read_exposed", lambda: present)
        store, upkeep = Store(tmp_path / "weave.db"), Upkeep()
        await ExposureManager(store, upkeep.set_exposures, store.commit, Ipv6Subnets()).recall()
        store.close()
        return upkeep

    wanted = asyncio.run(restart()).wanted
    assert [exposure.cidr for exposure in wanted] == expected
    assert all(exposure.allow_from == (exposure.subnet,) for exposure in wanted)


async def test_settings_that_a_command_has_left_replace_the_stored_ones_for_good(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def start(*present: object) -> tuple[Exposure, ...]:
        monkeypatch.setattr(exposures_module, "read_exposed", lambda: present or None)
        upkeep = Upkeep()
        await ExposureManager(store, upkeep.set_exposures, store.commit, Ipv6Subnets()).recall()
        return upkeep.wanted

    monkeypatch.setattr(host_files, "host_root", lambda: str(tmp_path))
    monkeypatch.setattr(exposures_module, "list_closed_exposures", list)
    store = Store(tmp_path / "weave.db")
    lan = (parse_cidr("192.168.1.0/24"),)
    first, second = Exposure(ONE, allow_from=lan), Exposure(TWO, masquerades=False, allow_from=lan)
    for exposure in (first, second, Exposure(THREE)):  # the last one has left the bridge since
        save_pending(exposure)
    assert await start(ONE, TWO) == (first, second) and read_pending(ONE) is None
    assert await start() == (first, second), "after a reboot"
    save_pending(Exposure(ONE))
    assert await start(ONE, TWO) == (Exposure(ONE), second)
    store.close()


@pytest.mark.parametrize("text", ["", "[]", '{"10.1.0.1/16": 7}', '{"10.1.0.1/16": ["lan"]}'])
def test_an_unreadable_list_admits_no_machine(text: str) -> None:
    assert decode_sources(text) == {}


def test_change_waits_until_the_addresses_are_restored(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(exposures_module, "read_exposed", lambda: (ONE,))

    async def expose_early() -> Upkeep:
        store, upkeep = Store(tmp_path / "weave.db"), Upkeep()
        exposures = ExposureManager(store, upkeep.set_exposures, store.commit, Ipv6Subnets())
        early = asyncio.create_task(exposures.expose(TWO, masquerades=True, allow_from=()))
        await asyncio.sleep(0)
        await exposures.recall()
        await early
        store.close()
        return upkeep

    assert [exposure.cidr for exposure in asyncio.run(expose_early()).wanted] == [ONE, TWO]


async def test_address_leaves_with_its_rules_although_the_disk_is_full(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    on_bridge = [ONE]
    monkeypatch.setattr(exposures_module, "read_exposed", lambda: tuple(on_bridge))
    monkeypatch.setattr(exposures_module, "remove_exposed", on_bridge.remove)
    store, upkeep = Store(tmp_path / "weave.db"), Upkeep()
    commit = Mock(side_effect=StoreError("the disk is full"))
    exposures = ExposureManager(store, upkeep.set_exposures, commit, Ipv6Subnets())
    await exposures.recall()
    with pytest.raises(StoreError):
        await exposures.hide(ONE)
    store.close()
    assert not upkeep.wanted
    assert not on_bridge
