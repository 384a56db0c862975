"""`weave status` on a terminal and in a real browser. Screenshots are left in the tests' directories."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Final

import pytest
from pytest_mock import MockerFixture

from tests.fakes.container_reports import make_container
from tests.fakes.mesh_reports import mesh_report, name_of
from tests.fakes.real_router import ApiRouter
from tests.kernel.harness.namespaces import Underlay, call_in
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.browser import Page, open_page
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import at_once, start
from weave_cli.router_api.container_records import Health
from weave_cli.router_api.report.reports import Report

_MARKUP: Final = "<img src=x>"
_LONG_NAMES: Final = ("shop-order-fulfilment-worker-1", "orders-of-the-european-warehouse")
_COMMANDS: Final = "[...document.querySelectorAll('code')].map((code) => code.textContent)"
_COLUMN_POSITIONS: Final = """
[...document.querySelectorAll("details")].map((host) =>
  [...host.querySelectorAll("summary b + *, .path > *, td")].map((cell) => cell.getBoundingClientRect().left))
"""
_BROKEN_WORDS: Final = r"""
[...document.querySelectorAll("#hosts *")].flatMap((element) => [...element.childNodes])
  .flatMap((node) => [...(node.nodeValue ?? "").matchAll(/\S+/g)].filter((word) => {
    const range = new Range();
    range.setStart(node, word.index);
    range.setEnd(node, word.index + word[0].length);
    return range.getClientRects().length > 1;
  })).flat()
"""


def _on_terminal(host: LabHost, command: str) -> str:
    with host.terminal(command) as terminal:
        terminal.wait_for_end()
        return " ".join(terminal.seen.split())


def test_page_and_terminal_follow_real_hosts(
    lab: Lab, three_hosts: tuple[LabHost, LabHost, LabHost], tmp_path: Path
) -> None:
    host1, host2, host3 = three_hosts
    at_once(
        lambda: host1.run("weave launch-router", timeout=240),
        lambda: host2.run(f"weave launch --nickname '{_MARKUP}' $HOST1", timeout=240),
    )
    address = start(host2, "web")
    url = host1.run("weave status --web")
    assert url == "http://127.0.0.1:6784/"
    for refused in (f"-H 'Host: other.example' {url}", f"-H 'Origin: http://other.example' {url}overview"):
        assert "refuses" in host1.run(f"curl -s {refused}")
    with open_page(url, namespace=host1.outside("/proc/1/ns/net"), directory=tmp_path) as page:
        page.shows("OK: 2 hosts")
        page.shows(f"{_MARKUP} ✓ ok")
        page.shows(f"web.weave.local {address} weave")
        assert page.evaluate("document.images.length") == 0
        shown = _on_terminal(host1, "weave status")
        assert shown.startswith("OK 2 hosts") and "Version:" not in shown
        assert "not encrypted; 0 shared networks, 1 container more:" in shown
        assert host1.run("weave status").split()[0] == "Version:"

        host3.run("WEAVE_PASSWORD=other weave launch-router $HOST1", timeout=120)
        page.shows(f"{host3.ip} ✕ refused")
        page.shows("it has a password, but this host has none Advice for this host (host1):")
        assert "weave relaunch --join TOKEN" in page.evaluate(_COMMANDS)
        assert "password. On the other host, run:" in page.text() and "#" not in page.text()
        page.save_screenshot(tmp_path / "three-hosts.png")
        until(lambda: " refused " in _on_terminal(host3, "weave status"), 30, "host3 shows the refusal")
        listed = _on_terminal(host3, "weave status connections")
        assert "SINCE" in listed and "UTC" not in listed

        lab.cut(host2)
        page.shows(f"{_MARKUP} ✕ not responding")
        shown = _on_terminal(host1, "weave status")
        assert shown.startswith("PROBLEMS 2 of 3 hosts") and f"{_MARKUP} not responding" in shown
        assert f"lost with {_MARKUP}: web" in shown
        page.shows(f"lost with {_MARKUP}: web")
        page.shows(f"web.weave.local {address} weave unreachable")
        lab.heal(host2)
        page.shows(f"{_MARKUP} ✓ ok", 90)

        host3.run("weave stop-router")
        host1.run("docker stop weave")
        page.shows("The router is not responding")
        host1.run("docker start weave")
        page.shows("OK: 2 hosts", 90)


def _hundred_hosts() -> Report:
    report = mesh_report(100, by_sleeve={30}, missing={(12, 55), (55, 81)})
    report["Router"]["SilentPeers"] = [
        {"Name": name_of(70), "NickName": "host70", "Address": "10.0.0.70", "Seconds": 40}
    ]
    report["IPAM"]["Entries"] = [
        {
            "Token": f"10.32.{host}.0",
            "Size": 256,
            "Peer": name_of(host),
            "Nickname": f"host{host}",
            "IsKnownPeer": True,
            "Version": 1,
        }
        for host in range(1, 101)
    ]
    report["DNS"] = {"Domain": "weave.local.", "Upstream": [], "Address": "", "TTL": 1, "Entries": None}
    report["DNS"]["Entries"] = [
        {
            "Hostname": f"{_MARKUP if number == 2 else f'app{host}-{number}'}.weave.local.",
            "Origin": name_of(host),
            "ContainerID": f"{host:02x}{number:02x}" * 16,
            "Address": f"10.32.{host}.{number}",
            "Version": 0,
            "Tombstone": 0,
        }
        for host in range(1, 101)
        for number in range(1, 21)
    ]
    entries = report["DNS"]["Entries"] or []
    for entry, last in zip(entries[:2], ("5", "50"), strict=True):
        entries.append({**entry, "Address": f"fd63:2b30:78d8:6163:6d0b:2f7e:0:{last}"})
    report["DNS"]["Containers"] = [
        make_container(42, "2a11" * 16, "10.32.42.17", "cart", service=_MARKUP, health=Health.UNHEALTHY)
    ]
    return report


def _check_hundred_hosts(page: Page, directory: Path) -> None:
    page.shows("Problems: 2 of 100 hosts")
    labels = page.evaluate("[...document.querySelectorAll('summary b')].map(one => one.textContent)")
    assert labels[:4] == ["host70", "host30", "host1", "host2"] and len(labels) == 100
    lines = page.evaluate("[...mesh.querySelectorAll('path')].map(one => one.getAttribute('d'))")
    assert [path.count("M") for path in lines] == [0, 1, 3]  # healthy, slow, missing
    page.save_screenshot(directory / "hundred-hosts.png")

    page.press("/", "Tab", "Enter")
    page.shows(f"{_MARKUP}.weave.local 10.32.70.2")
    page.press("/")
    for query, expected in (
        ("APP42-17", "1 result on 1 host host42"),
        ("cart", f"app42-17.weave.local, cart 10.32.42.17 shop {_MARKUP} unhealthy"),
        ("unhealthy", "1 unhealthy vxlan"),
        ("10.32.9.200", "host9's share"),
        ("nosuch", "Nothing matches"),
        ("[FD63:2b30:78d8:6163:6d0b:2f7e::05]:80", "1 result on 1 host host1"),
        ("10.32.55.1/12", "1 result on 1 host host55"),
    ):
        page.press("Escape", *query)
        page.shows(expected)
    page.shows("No direct link to host12, host81")

    background = "getComputedStyle(document.body).backgroundColor"
    light = page.evaluate(background)
    page.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": "dark"}])
    page.resize(380, 800)
    assert page.evaluate(background) != light
    assert page.evaluate("document.documentElement.scrollWidth") <= 380
    page.save_screenshot(directory / "narrow-dark.png")
    page.press("Escape", *"fd63:")
    page.shows("2 results on 1 host")
    assert page.evaluate("document.documentElement.scrollWidth") <= 380


@pytest.mark.night
def test_page_with_a_hundred_hosts(tmp_path: Path, mocker: MockerFixture) -> None:
    mocker.patch.object(ApiRouter, "report", return_value=_hundred_hosts())
    _browse(tmp_path, _check_hundred_hosts)


def _hosts_with_long_names() -> Report:
    report = mesh_report(3)
    report["Router"]["Encryption"] = True
    report["Router"]["Members"] = [
        {
            "Name": name_of(2),
            "NickName": "host2",
            "Key": "5be0c2a9417d",
            "Joined": int(time.time()) - 3 * 86400,
            "InvitedBy": "host1",
            "IsInMesh": True,
        }
    ]
    report["DNS"] = {"Domain": "weave.local.", "Upstream": [], "Address": "", "TTL": 1, "Entries": None}
    report["DNS"]["Containers"] = [
        make_container(1, "1a" * 32, "10.32.0.1", "db", service="db"),
        make_container(2, "2b" * 32, "10.32.200.200", *_LONG_NAMES, service="order-worker"),
        make_container(3, "3c" * 32, "10.40.0.17", "api", service="api", health=Health.UNHEALTHY),
    ]
    return report


def _check_layout(page: Page, directory: Path) -> None:
    page.shows(_LONG_NAMES[0])
    for width in (1200, 400):
        page.resize(width, 900)
        page.save_screenshot(directory / f"layout-{width}.png")
        assert page.evaluate("document.documentElement.scrollWidth") <= width
        assert page.evaluate("[...hosts.querySelectorAll('div')].every(d => d.scrollWidth <= d.clientWidth)")
        first, second, third = page.evaluate(_COLUMN_POSITIONS)
        assert first == second == third
        assert page.evaluate(_BROKEN_WORDS) == []
    page.shows("· encrypted")
    page.shows("Joined 3 days ago Invited by host1")


@pytest.mark.night
def test_columns_are_aligned_and_names_stay_whole(tmp_path: Path, mocker: MockerFixture) -> None:
    mocker.patch.object(ApiRouter, "report", return_value=_hosts_with_long_names())
    _browse(tmp_path, _check_layout)


def _browse(tmp_path: Path, check: Callable[[Page, Path], None]) -> None:
    def browse(url: str) -> None:
        with open_page(url, namespace=Path("/run/netns", underlay.router), directory=tmp_path) as page:
            check(page, tmp_path)

    async def serve() -> None:
        router = ApiRouter(tmp_path / "weave.db")
        try:
            await asyncio.to_thread(browse, await router.start())
        finally:
            await router.stop()

    with closing(Underlay()) as underlay:
        call_in(underlay.router, lambda: asyncio.run(serve()))
