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
from weave_cli.cli.launch.passwords import choose_password, read_passwords_elsewhere
from weave_cli.deploy.launch_options import make_launch_options

NOTHING = read_settings({})
FROM_ENVIRONMENT = read_settings({"WEAVE_PASSWORD": "outer"})


@pytest.fixture
def file(tmp_path: Path) -> str:
    made = tmp_path / "password"
    made.touch(mode=0o600)
    made.write_text("from file\n")
    return str(made)


@pytest.mark.parametrize(
    ("settings", "word", "password"),
    [
        (NOTHING, None, None),
        (NOTHING, "", None),
        (NOTHING, "word", b"word"),
        (FROM_ENVIRONMENT, None, b"outer"),
        (FROM_ENVIRONMENT, "word", b"word"),
        (FROM_ENVIRONMENT, "", None),
        (NOTHING, "pässwörd ☃", "pässwörd ☃".encode()),
        (NOTHING, "\udcff", b"\xff"),
    ],
)
def test_most_explicit_word_counts(settings: Settings, word: str | None, password: bytes | None) -> None:
    assert choose_password(make_launch_options(password=word), settings, FakeReporter()) == password


def test_file_counts_before_the_environment(file: str) -> None:
    assert (
        choose_password(make_launch_options(password_file=(file,)), FROM_ENVIRONMENT, FakeReporter())
        == b"from file"
    )


def test_two_passwords_at_once_are_refused(file: str) -> None:
    with pytest.raises(UsageError, match="contradict each other"):
        choose_password(make_launch_options(password_file=(file,), password="x"), NOTHING, FakeReporter())


def test_standard_input_is_a_file_too(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "stdin", SimpleNamespace(buffer=io.BytesIO(b"from a pipe\n")))
    assert (
        choose_password(make_launch_options(password_file=("-",)), NOTHING, FakeReporter()) == b"from a pipe"
    )
    with pytest.raises(UsageError, match="standard input is empty"):
        choose_password(make_launch_options(password_file=("-",)), NOTHING, FakeReporter())


def test_a_password_with_hidden_bytes_is_kept_and_reported(file: str) -> None:
    reporter = FakeReporter()
    Path(file).write_bytes(b"\xef\xbb\xbfs3cret\n")
    assert (
        choose_password(make_launch_options(password_file=(file,)), NOTHING, reporter)
        == b"\xef\xbb\xbfs3cret"
    )
    (notice,) = reporter.notices
    assert notice.startswith(f"password file {file} begins with a byte-order mark. Every byte counts")
    assert "s3cret" not in notice
    assert reporter.codes == [NoticeCode.PASSWORD_UNCLEAN]


def test_the_advice_writes_a_clean_file(file: str) -> None:
    reporter = FakeReporter()
    Path(file).write_bytes(b"word \n")
    choose_password(make_launch_options(password_file=(file,)), NOTHING, reporter)
    command = reporter.notices[0].rpartition("in bash: ")[2]
    subprocess.run(["bash", "-c", command], input=b" word \n", check=True)
    assert choose_password(make_launch_options(password_file=(file,)), NOTHING, reporter) == b"word"
    assert len(reporter.notices) == 1


def write(path: Path, password: bytes) -> str:
    path.touch(mode=0o600)
    path.write_bytes(password + b"\n")
    return str(path)


def test_the_second_file_has_the_old_password(file: str, tmp_path: Path) -> None:
    new, reporter = write(tmp_path / "new", b"new\n"), FakeReporter()
    content = choose_password(make_launch_options(password_file=(new, file)), NOTHING, reporter)
    assert content is not None
    assert split_passwords(content) == (b"new\n", b"from file")
    assert reporter.notices[0].startswith(f"password file {new} ends with empty lines")
    written = write(tmp_path / "router's", content)
    assert split_passwords(read_password_file(written)) == (b"new\n", b"from file")
    assert choose_password(make_launch_options(password_file=(file, file)), NOTHING, reporter) == b"from file"


def test_two_passwords_reach_another_machine(
    file: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent = read_passwords_elsewhere([write(tmp_path / "new", b"new"), file])
    monkeypatch.setattr(sys, "stdin", SimpleNamespace(buffer=io.BytesIO(sent)))
    content = choose_password(make_launch_options(password_file=("-",)), NOTHING, FakeReporter())
    assert content is not None
    assert split_passwords(content) == (b"new", b"from file")


def test_three_passwords_are_refused(file: str) -> None:
    with pytest.raises(UsageError, match="given 3 times, but a host has two passwords at most"):
        choose_password(make_launch_options(password_file=(file,) * 3), NOTHING, FakeReporter())
