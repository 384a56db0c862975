"""Hosts that differ from the lab's default: multicast DNS, the PATH of cron, and FIPS mode."""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from typing import Final

import pytest

from tests.lab.harness import debian
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.daemons import AVAHI, install_daemons, start_avahi
from tests.lab.helpers.operations import wait_for_connections
from weave_cli.base.constants import image_name

pytestmark = pytest.mark.night

_FIPS_CONFIGURATION: Final = """openssl_conf = init
.include /etc/ssl/fipsmodule.cnf
[init]
providers = providers
alg_section = algorithms
[providers]
fips = fips_sect
base = base
[base]
activate = 1
[algorithms]
default_properties = fips=yes
"""


def test_peers_are_resolved_with_avahi(spare_pair: tuple[LabHost, LabHost]) -> None:
    one, two = spare_pair
    for host in spare_pair:
        install_daemons(host)
        start_avahi(host)
    one.run("weave launch-router", timeout=180)
    until(lambda: two.sh("getent ahostsv4 host1.local").status == 0, 60, "the host resolves the name")
    two.run("weave launch-router host1.local", timeout=180)
    wait_for_connections(two, 1, timeout=60)

    two.run(f"weave forget host1.local && {AVAHI} --kill && {AVAHI}")
    two.run("weave connect host1.local")
    refusal = two.sh("weave connect missing.local")
    assert refusal.status != 0 and "lookup missing.local" in refusal.stderr, refusal
    assert two.run("weave status targets") == "host1.local"


def test_commands_work_without_sbin_in_the_path(host: LabHost) -> None:
    weave = f"env PATH=/usr/bin:/bin {host.run('type -P weave')}"
    host.run(f"{weave} launch && {weave} expose", timeout=180)
    findings = json.loads(host.sh(f"{weave} doctor -o json").stdout)["data"]["findings"]
    assert [finding for finding in findings if finding["verdict"] not in ("ok", "note")] == []
    host.run(f"{weave} reset")
    assert "WEAVE" not in host.run("iptables-save; ip6tables-save")


def test_the_image_follows_the_hosts_fips_mode(spare_pair: tuple[LabHost, LabHost], tmp_path: Path) -> None:
    one, two = spare_pair
    one.run("weave setup", timeout=180)
    debian.unpack(("openssl-provider-fips",), "trixie", tmp_path / "root", tmp_path / "apt")
    (provider,) = (tmp_path / "root").rglob("fips.so")
    installed = "/" / provider.relative_to(tmp_path / "root")
    one.run(f"mount -t tmpfs tmpfs {installed.parent}")
    shutil.copy(provider, one.outside(str(installed)))
    one.run(f"openssl fipsinstall -module {installed} -out /etc/ssl/fipsmodule.cnf")
    one.run("cat >/etc/ssl/openssl.cnf", stdin=_FIPS_CONFIGURATION)

    # `env` bypasses the fork server, which has already read the configuration.
    one.run("env weave launch --password-file -", stdin="corr3ct-h0rse", timeout=180)
    script = "import _hashlib, ssl; ssl.create_default_context(); print(_hashlib.get_fips_mode())"
    assert one.run(f"docker run --rm --net=none {image_name()} python -c '{script}'") == "1"
    two.run("weave launch-router --password-file - $HOST1", stdin="corr3ct-h0rse", timeout=180)
    wait_for_connections(one, 1, timeout=60)
    one.run("docker run --rm --net=weave busybox true")
