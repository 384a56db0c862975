from __future__ import annotations

import io
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.fakes.reporter import FakeReporter
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import UsageError
from weave_cli.base.password_file import read_password_file, split_passwords
from weave_cli.base.settings import Settings, read_settings
from weave_cli.deploy.config.launch_options import make_launch_options
from weave_cli.lifecycle.membership.passwords import choose_password, read_passwords_for_remote

NO_VARIABLES = read_settings({})
FROM_ENVIRONMENT = read_settings({"WEAVE_PASSWORD": "outer"})


@pytest.fixture
def file(tmp_path: Path) -> str:
    path = tmp_path / "password"
    path.touch(mode=0o600)
    path.write_text("from file\n")
    return str(path)


@pytest.mark.parametrize(
    ("settings", "argument", "password"),
    [
        (NO_VARIABLES, None, None),
        (NO_VARIABLES, "", None),
        (NO_VARIABLES, "word", b"word"),
        (FROM_ENVIRONMENT, None, b"outer"),
        (FROM_ENVIRONMENT, "word", b"word"),
        (FROM_ENVIRONMENT, "", None),
        (NO_VARIABLES, "pässwörd ☃", "pässwörd ☃".encode()),
        (NO_VARIABLES, "\udcff", b"\xff"),
    ],
)
def test_option_overrides_the_variable(
    settings: Settings, argument: str | None, password: bytes | None
) -> None:
    assert choose_password(make_launch_options(password=argument), settings, FakeReporter()) == password


def test_file_overrides_the_variable(file: str) -> None:
    assert (
        choose_password(make_launch_options(password_file=(file,)), FROM_ENVIRONMENT, FakeReporter())
        == b"from file"
    )


def test_password_with_password_file_is_refused(file: str) -> None:
    with pytest.raises(UsageError, match="cannot be used with --password-file"):
        choose_password(
            make_launch_options(password_file=(file,), password="x"), NO_VARIABLES, FakeReporter()
        )


def test_password_is_read_from_standard_input(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "stdin", SimpleNamespace(buffer=io.BytesIO(b"from a pipe\n")))
    assert (
        choose_password(make_launch_options(password_file=("-",)), NO_VARIABLES, FakeReporter())
        == b"from a pipe"
    )
    with pytest.raises(UsageError, match="standard input is empty"):
        choose_password(make_launch_options(password_file=("-",)), NO_VARIABLES, FakeReporter())


def test_a_password_with_hidden_bytes_is_kept_and_reported(file: str) -> None:
    reporter = FakeReporter()
    Path(file).write_bytes(b"\xef\xbb\xbfs3cret\n")
    assert (
        choose_password(make_launch_options(password_file=(file,)), NO_VARIABLES, reporter)
        == b"\xef\xbb\xbfs3cret"
    )
    (notice,) = reporter.notices
    assert notice.startswith(f"password file {file} has invisible characters")
    assert "s3cret" not in notice
    assert reporter.codes == [NoticeCode.PASSWORD_UNCLEAN]


def test_the_hint_writes_a_clean_file(file: str) -> None:
    reporter = FakeReporter()
    Path(file).write_bytes(b"word \n")
    choose_password(make_launch_options(password_file=(file,)), NO_VARIABLES, reporter)
    command = reporter.notices[0].rpartition("in bash: ")[2]
    subprocess.run(["bash", "-c", command], input=b" word \n", check=True)
    assert choose_password(make_launch_options(password_file=(file,)), NO_VARIABLES, reporter) == b"word"
    assert len(reporter.notices) == 1


def write(path: Path, password: bytes) -> str:
    path.touch(mode=0o600)
    path.write_bytes(password + b"\n")
    return str(path)


def test_the_second_file_has_the_old_password(file: str, tmp_path: Path) -> None:
    new, reporter = write(tmp_path / "new", b"new\n"), FakeReporter()
    content = choose_password(make_launch_options(password_file=(new, file)), NO_VARIABLES, reporter)
    assert content is not None
    assert split_passwords(content) == (b"new\n", b"from file")
    assert reporter.notices[0].startswith(f"password file {new} has invisible characters")
    written = write(tmp_path / "router's", content)
    assert split_passwords(read_password_file(written)) == (b"new\n", b"from file")
    assert (
        choose_password(make_launch_options(password_file=(file, file)), NO_VARIABLES, reporter)
        == b"from file"
    )


def test_two_passwords_reach_another_machine(
    file: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent = read_passwords_for_remote([write(tmp_path / "new", b"new"), file])
    monkeypatch.setattr(sys, "stdin", SimpleNamespace(buffer=io.BytesIO(sent)))
    content = choose_password(make_launch_options(password_file=("-",)), NO_VARIABLES, FakeReporter())
    assert content is not None
    assert split_passwords(content) == (b"new", b"from file")


def test_three_passwords_are_refused(file: str) -> None:
    with pytest.raises(UsageError, match="given 3 times, but a host has at most two passwords"):
        choose_password(make_launch_options(password_file=(file,) * 3), NO_VARIABLES, FakeReporter())
