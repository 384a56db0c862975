"""Router processes in namespaces, tested through their HTTP API."""

from __future__ import annotations

import contextlib
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    """A 1 MB file system."""
    mount_point = tmp_path / "disk"
    mount_point.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m", "tmpfs", str(mount_point)], check=True)
    yield mount_point
    subprocess.run(["umount", "-l", str(mount_point)], check=True)


def test_full_disk_fails_allocations_but_the_router_keeps_running(
    router: Callable[..., Router], small_disk: Path
) -> None:
    host1, host2 = router(small_disk / "one"), router()
    host1.start()
    host2.start(host1.host.address)
    assert host1.ask("POST", "/ip/before")[0] == 200
    filler = small_disk / "filler"
    with contextlib.suppress(OSError), filler.open("wb") as file:
        while True:
            file.write(b"x" * 4096)
            file.flush()
    refused = next(
        response for number in range(2000) if (response := host1.ask("POST", f"/ip/during{number}"))[0] != 200
    )
    assert refused[0] == 400
    assert "weave.db" in refused[1]
    filler.unlink()
    eventually(lambda: host1.ask("POST", "/ip/after")[0] == 200, host1.log)
    eventually(lambda: " established " in host1.ask("GET", "/status/connections")[1], host1.log)


def test_exposures_are_restored_after_a_kill_and_after_a_reboot(router: Callable[..., Router]) -> None:
    host1 = router()
    host1.start()
    assert host1.ask("POST", "/expose/10.3.0.1/16") == (204, "")
    assert host1.ask("POST", "/expose/10.4.0.1/16?skipNAT=true") == (204, "")
    expected = read_exposures(host1)
    assert expected[0] == ["10.3.0.1/16", "10.4.0.1/16"]
    assert [rule.count("10.3.0.0/16") for rule in expected[1] if "MASQUERADE" in rule] == [2, 2]
    host1.kill()
    host1.host.run("ip link del weave")
    host1.host.run("iptables -w -t nat -F WEAVE")
    host1.start()
    assert read_exposures(host1) == expected, "after a reboot, the stored exposures are restored"
    host1.kill()
    host1.host.run("ip addr del 10.4.0.1/16 dev weave")
    host1.host.run("ip addr add 10.5.0.1/16 dev weave")
    host1.start()
    assert read_exposures(host1)[0] == ["10.3.0.1/16", "10.5.0.1/16"], (
        "changes made while the router was stopped are kept"
    )
    assert host1.ask("DELETE", "/expose/10.3.0.1/16") == (204, "")
    assert read_exposures(host1)[0] == ["10.5.0.1/16"]
    host1.kill()
    host1.host.run("ip link del weave")
    host1.start()
    assert read_exposures(host1)[0] == ["10.5.0.1/16"]


def read_exposures(router: Router) -> tuple[list[str], list[str]]:
    """The addresses on the bridge, and our firewall rules for them."""
    lines = router.host.run("ip -o -4 addr show dev weave").splitlines()
    rules = (router.host.run(f"iptables -w -t {table} -S") for table in ("nat", "filter"))
    ours = [rule for text in rules for rule in text.splitlines() if "10.3.0.0" in rule or "10.4.0.0" in rule]
    return [line.split()[3] for line in lines], ours


def test_forwarder_drops_all_privileges(router: Callable[..., Router]) -> None:
    host1 = router(is_forked=False)
    host1.start()
    (child,) = Path(f"/proc/{host1.pid}/task/{host1.pid}/children").read_text().split()
    eventually(lambda: read_privileges(int(child))["Uid"] == ["65528"] * 4, host1.log)
    main, forwarder = (read_privileges(int(pid)) for pid in (host1.pid, child))
    assert forwarder["Gid"] == ["65528"] * 4
    assert {forwarder[kind] for kind in ("CapPrm", "CapEff", "CapAmb")} == {0}
    assert main["NoNewPrivs"] == forwarder["NoNewPrivs"] == ["1"]
    # KILL, SETGID, SETUID, NET_BIND_SERVICE, NET_ADMIN, NET_RAW, DAC_READ_SEARCH and DAC_OVERRIDE
    assert main["CapPrm"] == main["CapBnd"] == 0b11_0100_1110_0110
    # It can still be killed, and is restarted.
    host1.host.run(f"kill -9 {child}")
    eventually(lambda: "restarting it" in host1.log(), host1.log)
    assert host1.stop() == 0


def read_privileges(pid: int) -> dict[str, Any]:
    """The user IDs, group IDs and capabilities of a process."""
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    fields = {name: text.split() for name, _, text in (line.partition(":") for line in lines)}
    return {name: int(text[0], 16) if name.startswith("Cap") else text for name, text in fields.items()}
