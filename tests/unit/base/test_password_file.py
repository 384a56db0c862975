from __future__ import annotations

from pathlib import Path

import pytest

from weave_cli.base.errors import UsageError
from weave_cli.base.password_file import has_invisible_characters, read_password_file


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "password"
    path.touch(mode=0o600)
    return path


@pytest.mark.parametrize(
    ("data", "password"),
    [
        (b"wEaVe", b"wEaVe"),
        (b"wEaVe\n", b"wEaVe"),
        (b"wEaVe\r\n", b"wEaVe"),
        (b"wEaVe\n\n", b"wEaVe\n"),
        (b" two words ", b" two words "),
        ("pässwörd ☃\n".encode(), "pässwörd ☃".encode()),
        (b"\xff\0\xfe", b"\xff\0\xfe"),
    ],
)
def test_password_is_the_file_content_without_one_newline(file: Path, data: bytes, password: bytes) -> None:
    file.write_bytes(data)
    assert read_password_file(str(file)) == password


@pytest.mark.parametrize("mode", [0o640, 0o604, 0o644, 0o660, 0o601])
def test_file_accessible_to_others_is_rejected_with_a_hint(file: Path, mode: int) -> None:
    file.write_bytes(b"wEaVe")
    file.chmod(mode)
    with pytest.raises(UsageError) as refused:
        read_password_file(str(file))
    assert str(refused.value) == f"password file {file} is accessible to other users (mode {mode:04o})"
    assert refused.value.hint == f"Restrict it to its owner: chmod 600 {file}"


@pytest.mark.parametrize("data", [b"", b"\n", b"\r\n"])
def test_empty_file_is_refused(file: Path, data: bytes) -> None:
    file.write_bytes(data)
    with pytest.raises(UsageError, match="is empty"):
        read_password_file(str(file))


def test_oversized_or_unreadable_file_is_rejected(file: Path, tmp_path: Path) -> None:
    file.write_bytes(bytes(100_000))
    with pytest.raises(UsageError, match="longer than"):
        read_password_file(str(file))
    with pytest.raises(UsageError, match=r"cannot read password file .*: No such file"):
        read_password_file(str(tmp_path / "absent"))
    with pytest.raises(UsageError, match=r"cannot read password file .*: Is a directory"):
        read_password_file(str(tmp_path))


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        (b"wEaVe", False),
        (b"two words", False),
        ("pässwörd ☃".encode(), False),
        (b"\xff\x07\x00wEaVe ", False),
        ("pässwörd".encode("cp1252"), True),
        (b"\xef\xbb\xbfwEaVe", True),
        ("wEaVe".encode("utf-16"), True),
        ("wEaVe".encode("utf-16-be"), True),
        ("пароль".encode("utf-16"), True),
        (b"wEaVe ", True),
        (b"\twEaVe", True),
        (b"wEaVe\n", True),
        (b"wEaVe\r\n\r", True),
        (b"wEaVe\n   ", True),
        (b"wEaVe\nhorse", True),
        (b"\xef\xbb\xbf wEaVe ", True),
        (b" ", True),
    ],
)
def test_invisible_content_is_found(data: bytes, expected: bool) -> None:
    assert has_invisible_characters(data) is expected
