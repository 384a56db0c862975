"""A recreated container gets the password of its own launch, or the router does not start."""

import json
from hashlib import sha256
from pathlib import Path

import pytest
from nacl.secret import SecretBox

from weave_cli.base.errors import UsageError
from weave_cli.base.secret_files import CONTAINER_KEY
from weave_cli.router.container_files import restore_files, save_files
from weave_cli.router.dns.server.sockets import RESTART_MARKER
from weave_cli.router.options import parse_options

_PASSWORD = Path("password")
_COPY = Path("state/container.json")


@pytest.fixture
def options(tmp_path, monkeypatch):
    """The options of a router that has run, and whose container was then recreated."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv(CONTAINER_KEY, "first")
    options = parse_options([f"--password-file={_PASSWORD}", "--state-dir=state"])
    _PASSWORD.write_bytes(b"s3cret\n\n")
    restore_files(options)
    assert not RESTART_MARKER.exists()
    save_files(options)
    _PASSWORD.unlink()
    return options


def test_password_and_sentinel_are_restored(options):
    restore_files(options)
    assert (_PASSWORD.read_bytes(), _PASSWORD.stat().st_mode & 0o777) == (b"s3cret\n\n", 0o600)
    assert RESTART_MARKER.exists()


@pytest.mark.guarantees(
    "The volume `weavedb` has an encrypted copy, and the router's environment has its key"
)
def test_the_copy_is_encrypted_with_the_key_from_the_environment(options):
    key, copy = sha256(b"first").digest(), json.loads(_COPY.read_text())
    assert SecretBox(key).decrypt(bytes.fromhex(copy.pop("password"))) == b"s3cret\n\n"
    assert copy == {"launch": sha256(key).hexdigest()}


@pytest.mark.parametrize("damage", [{"password": "00"}, {"password": 7}, {"password": None}, {"launch": "0"}])
def test_a_damaged_copy_is_refused(options, damage):
    _COPY.write_text(json.dumps(json.loads(_COPY.read_text()) | damage))
    with pytest.raises(UsageError, match="no copy of the password"):
        restore_files(options)


def test_another_launch_neither_resumes_nor_keeps_the_password(options, monkeypatch):
    monkeypatch.setenv(CONTAINER_KEY, "second")
    with pytest.raises(UsageError, match="no copy of the password"):
        restore_files(options)
    unencrypted = parse_options(["--state-dir=state"])
    restore_files(unencrypted)
    assert not RESTART_MARKER.exists()
    save_files(unencrypted)
    assert "password" not in _COPY.read_text()


def test_a_copy_that_cannot_be_written_does_not_stop_the_router(options, caplog):
    restore_files(options)
    _COPY.unlink()
    _COPY.with_name(f".{_COPY.name}.new").mkdir()
    save_files(options)
    assert "would need 'weave relaunch'" in caplog.text


def test_the_format_of_0_7_0_opens(options):
    _COPY.write_text(
        '{"launch": "4b9facb07c165b61ef891263e5e4ce2a1b71e3a0adec496661ec7907fa7a0bcf",'
        ' "password": "f84ea66f8ddb3bcd4d2c8650d6954f18468aeaeb06fa'
        'f532fa3ed365fd8465130d4b7da9f0f17477708682c0"}'
    )
    restore_files(options)
    assert _PASSWORD.read_bytes() == b"old\n"
