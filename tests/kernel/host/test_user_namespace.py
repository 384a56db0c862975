"""A host that is an unprivileged container: root has its capabilities only in a user namespace."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.kernel.harness.programs import eventually
from tests.kernel.harness.shortcuts import read_report, wait_for_shortcut

WITHOUT_TUN = """
from weave_cli.base.errors import HostError
from weave_cli.cli.doctor.checks.host import check_kernel
from weave_cli.host.kernel_probe import probe_kernel
from weave_cli.lifecycle.checks.host import check_tun

error = probe_kernel()["tap"]
print(error.hint)
print(list(check_kernel("6.8", {"tap": error}))[-1].fix)
try:
    check_tun()
except HostError as error:
    print(error.hint)
"""


@pytest.fixture
def unprivileged(underlay, router, monkeypatch):
    """A router that runs in the user namespace that owns its host's network."""
    command = ["unshare", "--map-root-user", "--net", "sh", "-c", "echo; exec cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as owner:
        owner.stdout.readline()
        namespace = underlay.namespace("lxc")
        subprocess.run(["ip", "netns", "del", namespace], check=True)
        subprocess.run(["ip", "netns", "attach", namespace, str(owner.pid)], check=True)
        underlay.run_in(namespace, "ip link set lo up")
        with monkeypatch.context() as patch:
            patch.setattr(underlay, "namespace", lambda _: namespace)
            created = router()
        run = created.run
        entry = ["nsenter", "--user", "--preserve-credentials", f"--target={owner.pid}"]
        created.run = lambda arguments: run([*entry, *arguments])
        yield created


def test_frames_take_the_shortcut(unprivileged, router):
    peer = router()
    unprivileged.start()
    assert Path(f"/proc/{unprivileged.pid}/uid_map").read_text().split() == ["0", "0", "1"]
    peer.start(unprivileged.host.address)
    peer.host.container()
    wait_for_shortcut(unprivileged, unprivileged.host.container(), "10.32.2.1")
    eventually(lambda: read_report(unprivileged)["Shortcut"]["Flows"] == 2, unprivileged.log)


def test_the_remedy_for_a_missing_tun_device_is_to_pass_it_in():
    script = 'mount -t tmpfs none /dev/net && exec "$0" -c "$1"'
    command = [
        "unshare",
        "--map-root-user",
        "--net",
        "--mount",
        "sh",
        "-c",
        script,
        sys.executable,
        WITHOUT_TUN,
    ]
    remedies = subprocess.check_output(command, text=True)
    assert remedies.count("pct set ID --dev0 /dev/net/tun") == 3
    assert "modprobe" not in remedies
