from __future__ import annotations

import hashlib
import random
from pathlib import Path

import pytest

from weave_cli.base.errors import HostError
from weave_cli.base.peer_names import format_peer_name
from weave_cli.host.system.identity import choose_peer_name, derive_peer_name


def write(root: Path, name: str, content: str) -> None:
    path = root / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(content)


def test_peer_name_is_derived_from_machine_id_and_uuid(tmp_path: Path) -> None:
    write(tmp_path, "etc/machine-id", "abc\n")
    write(tmp_path, "sys/class/dmi/id/product_uuid", "def\n")
    digest = hashlib.sha256(b"9oBJ0Jmip-abc\ndef\n").hexdigest()
    name = format_peer_name(choose_peer_name(random.Random(1), root=tmp_path))
    assert name[3:].replace(":", "") == digest[2:12]
    assert int(name[:2], 16) & 3 == 2, "locally administered, unicast"


def test_alternative_identity_files_are_used(tmp_path: Path) -> None:
    write(tmp_path, "var/lib/dbus/machine-id", "abc\n")
    write(tmp_path, "sys/hypervisor/uuid", "def\n")
    assert choose_peer_name(random.Random(1), root=tmp_path) == derive_peer_name(b"abc\ndef\n")


def test_host_without_identity_gets_a_random_name(tmp_path: Path) -> None:
    names = {choose_peer_name(random.Random(seed), root=tmp_path) for seed in range(20)}
    assert len(names) == 20


def test_empty_identity_files_are_an_error(tmp_path: Path) -> None:
    write(tmp_path, "etc/machine-id", "\n")
    with pytest.raises(HostError, match=r"etc/machine-id is empty") as caught:
        choose_peer_name(random.Random(1), root=tmp_path)
    assert caught.value.hint is not None and "--name" in caught.value.hint
