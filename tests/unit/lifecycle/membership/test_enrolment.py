"""Which token, password and options a launch uses."""

from __future__ import annotations

import os
from base64 import b64decode
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest
from pytest_mock import MockerFixture

from tests.fakes.reporter import FakeReporter
from tests.unit.net.tokens import TEXT, TOKEN
from weave_cli.base.errors import StoreError, UsageError
from weave_cli.base.secret_files import MEMBERS_FILE, NETWORK_FILE, read_secret_file, write_secret_file
from weave_cli.base.settings import read_settings
from weave_cli.cli.members.tokens import add_token
from weave_cli.deploy import own_containers
from weave_cli.deploy.config import lost_options
from weave_cli.deploy.config.host_config import write_config
from weave_cli.deploy.config.launch_options import LaunchOptions
from weave_cli.deploy.config.lost_options import find_config
from weave_cli.deploy.systemd import services
from weave_cli.lifecycle.goals import apply_options
from weave_cli.lifecycle.membership import enrolment as enrolment_module
from weave_cli.lifecycle.membership import join_client
from weave_cli.lifecycle.membership.enrolment import Enrolment
from weave_cli.router.members.storage import MemberFile


@pytest.fixture(autouse=True)
def without_services(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lost_options, "add_daemons", lambda _, __, stored: stored)
    monkeypatch.setattr(services, "are_installed", lambda: False)
    monkeypatch.setattr(own_containers, "find_volume", lambda client, _: str(client.state))


@pytest.fixture
def inviter(monkeypatch: pytest.MonkeyPatch) -> None:
    client = Mock(address=TOKEN.addresses[0], key=Mock(seed=bytes(32)))
    client.locate.return_value = client.address
    client.read_options.return_value = {"--port": 6783, "--mtu": 1340}
    client.redeem.return_value = {"password": b"shared".hex(), "secret": "", "records": []}
    monkeypatch.setattr(enrolment_module, "JoinClient", lambda *_: client)


def launch(state, variables=None, **values):
    """Returns the password and the router's options."""
    client, options, settings = Mock(state=state), LaunchOptions(**values), read_settings(variables or {})
    old = find_config(client, settings)
    enrolment = Enrolment(client, settings, options, FakeReporter())
    config = apply_options(old, ["router"], options, settings, keeps_stored=old.is_member)
    config = enrolment.redeem(enrolment.prepare(old, config, keeps_stored=old.is_member, is_launch=True))
    enrolment.store_key(config)
    write_config(config)
    enrolment.finish(config)
    return config.password, config.values("router")


def test_options_take_precedence_over_the_variable(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("WEAVE_JOIN", TEXT)
    assert add_token(LaunchOptions(), None, None).token == TOKEN
    assert add_token(LaunchOptions(encrypt=True), None, None).token is None
    assert add_token(LaunchOptions(peers=("host3",)), TEXT, None).peers == ("host3",)


@pytest.mark.usefixtures("inviter")
def test_variables_count_like_options_in_a_join(tmp_path: Path) -> None:
    with pytest.raises(UsageError, match="WEAVE_PORT must be the same on all hosts"):
        launch(tmp_path, {"WEAVE_PORT": "7000"}, token=TOKEN)
    assert launch(tmp_path, token=TOKEN)[1]["--mtu"] == 1340
    assert launch(tmp_path, {"WEAVE_MTU": "1300"})[1]["--mtu"] == 1300


@pytest.mark.usefixtures("inviter")
def test_a_join_can_be_repeated_if_its_router_never_ran(tmp_path: Path) -> None:
    assert launch(tmp_path, token=TOKEN)[0] == launch(tmp_path, token=TOKEN)[0] == b"shared"


@pytest.mark.parametrize("is_member", [True, False])
def test_only_a_member_keeps_its_key_and_records(
    tmp_path: Path, mocker: MockerFixture, is_member: bool
) -> None:
    grant = {"options": {}, "password": b"shared".hex(), "secret": "", "records": ["theirs"]}
    mocker.patch.object(join_client.JoinClient, "_ask", return_value=grant)
    mocker.patch.object(join_client, "on_host", lambda path: tmp_path / Path(path).name)
    own = {"key": "ab" * 32, "records": ["ours"], "trusted": [TOKEN.inviter] if is_member else []}
    write_secret_file(tmp_path / MEMBERS_FILE, own)
    launch(tmp_path, token=TOKEN)
    stored = read_secret_file(tmp_path / MEMBERS_FILE)
    assert (stored["key"] == own["key"]) is is_member
    assert stored["records"] == (["ours", "theirs"] if is_member else ["theirs"])


@pytest.mark.parametrize(
    ("options", "text", "path", "message"),
    [
        (LaunchOptions(encrypt=True), TEXT, None, "--encrypt cannot be used with --join"),
        (LaunchOptions(password="x"), None, "token", "--join-file cannot be used with a password"),
        (LaunchOptions(peers=(TEXT,)), None, None, "a token is not a peer"),
        (LaunchOptions(peers=("host3",)), TEXT[:40], None, "truncated"),
        (LaunchOptions(), "", None, "not a token"),
        (LaunchOptions(), None, TEXT, "takes a file"),
        (LaunchOptions(), None, "/nonexistent", "cannot read /nonexistent"),
    ],
    ids=lambda _: "",
)
def test_bad_input_is_refused_without_showing_the_token(
    options: LaunchOptions, text: str | None, path: str | None, message: str
) -> None:
    with pytest.raises(UsageError, match=message) as caught:
        add_token(options, text, path)
    assert TEXT[:20] not in caught.value.message


@pytest.mark.guarantees("guess a token or a generated secret")
def test_a_generated_secret_is_32_random_bytes(tmp_path: Path, mocker: MockerFixture) -> None:
    drawn = mocker.spy(os, "urandom").spy_return_list
    secret = b64decode(launch(tmp_path, encrypt=True)[0])
    assert secret in drawn and len(secret) == 32


def test_a_generated_secret_is_kept_and_never_replaced_by_accident(tmp_path: Path) -> None:
    with pytest.raises(UsageError, match="starts a new mesh"):
        launch(tmp_path, encrypt=True, peers=("host1",))
    secret, _ = launch(tmp_path, encrypt=True)
    assert secret is not None and len(secret) == 44
    assert launch(tmp_path)[0] == launch(tmp_path, encrypt=True, peers=("host2",))[0] == secret
    with pytest.raises(UsageError, match="is not this password"):
        launch(tmp_path, password="other")
    with pytest.raises(UsageError, match="another mesh"):
        launch(tmp_path, token=TOKEN)


@pytest.mark.parametrize(
    "text",
    [
        "{}",
        '{"password": ""}',
        '{"password": "xyz"}',
        '{"password": "ab", "options": 3}',
        '{"password": "ab", "options": {"--port": "x"}}',
        '{"password": "ab", "options": {"--unknown": 1}}',
        pytest.param("[" * 100_000, id="nested"),
        pytest.param(None, id="huge"),
    ],
)
def test_a_damaged_network_file_of_an_earlier_release_is_refused(tmp_path, text):
    with (tmp_path / NETWORK_FILE).open("w") as file:
        file.write(text) if text else file.truncate(1 << 36)
    with pytest.raises(StoreError, match="is damaged"):
        launch(tmp_path)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-be"])
def test_a_token_file_may_have_comments(tmp_path, encoding):
    (tmp_path / "token").write_bytes(
        f"# for the café\r\n\r\n{TEXT}  # valid\r\nfor one host\r\n".encode(encoding)
    )
    assert add_token(LaunchOptions(), None, str(tmp_path / "token")).token == TOKEN


@pytest.mark.usefixtures("inviter")
def test_a_member_keeps_its_options_and_takes_part_in_a_password_change(tmp_path: Path) -> None:
    write_secret_file(tmp_path / NETWORK_FILE, {"password": b"old".hex(), "options": {"--port": 7000}})
    write_secret_file(tmp_path / MEMBERS_FILE, {"key": "ab" * 32, "trusted": [TOKEN.inviter]})
    password, options = launch(tmp_path, token=replace(TOKEN, expires=0))
    assert (password, options) == (b"old", {"--port": 7000})
    for name in ("new", "old"):
        (tmp_path / name).touch(mode=0o600)
        (tmp_path / name).write_text(name)
    launch(tmp_path, password_file=(str(tmp_path / "new"), str(tmp_path / "old")))
    assert launch(tmp_path, password="new")[0] == launch(tmp_path)[0] == b"new"


@pytest.mark.usefixtures("inviter")
def test_a_killed_join_leaves_the_old_password_its_members(tmp_path):
    def load(password):
        return MemberFile(tmp_path / MEMBERS_FILE, [password], 1, "host", 0)

    before = load(b"old")
    before.write(before.roster)
    launch(tmp_path, token=TOKEN)
    assert load(b"old").roster.key.seed == before.roster.key.seed
    assert load(b"shared").roster.key.seed == bytes(32)
