"""A firewall that cannot be read is not mistaken for an empty one."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from tests.kernel.harness.firewall_setup import BACKENDS
from tests.kernel.harness.namespaces import Host, Underlay, call_in
from weave_cli.base.errors import HostError
from weave_cli.host.firewall.facts import FirewallFacts
from weave_cli.host.firewall.iptables import NFT, list_rules
from weave_cli.host.firewall.own_rules import apply_rules, remove_rules
from weave_cli.host.system import binaries


@pytest.fixture
def host(underlay: Underlay, backend: str) -> Host:
    host = underlay.host()
    call_in(host.namespace, lambda: apply_rules(backend, FirewallFacts()))
    return host


def break_program(name: str, directory: Path, patch: pytest.MonkeyPatch) -> None:
    (directory / name).write_text("#!/bin/sh\necho out of memory >&2; exit 4\n")
    (directory / name).chmod(0o755)
    patch.setenv("PATH", str(directory), prepend=os.pathsep)


@pytest.mark.parametrize("backend", BACKENDS)
def test_rules_are_removed_without_sbin_in_the_path(host: Host, backend: str) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", "/usr/bin:/bin")
        call_in(host.namespace, remove_rules)
    assert "WEAVE" not in host.run(f"{backend}-save")


@pytest.mark.parametrize("backend", BACKENDS)
def test_removal_fails_if_rules_cannot_be_listed(host: Host, backend: str, tmp_path: Path) -> None:
    with pytest.MonkeyPatch.context() as patch:
        break_program(backend, tmp_path, patch)
        with pytest.raises(HostError, match="cannot read the firewall rules: out of memory"):
            call_in(host.namespace, remove_rules)
        patch.setenv("PATH", "/missing")
        patch.setattr(binaries, "SYSTEM_PATH", "/missing")
        with pytest.raises(HostError, match=f"program {backend} not found"):
            call_in(host.namespace, remove_rules)


def test_a_backend_without_tables_may_fail(underlay: Underlay, tmp_path: Path) -> None:
    host = underlay.host()
    with pytest.MonkeyPatch.context() as patch:
        break_program(NFT, tmp_path, patch)
        assert call_in(host.namespace, lambda: list_rules(NFT)) == []
