"""`weave dns-default`, and how reset and doctor treat its changes."""

from __future__ import annotations

import errno
import json
import os
from pathlib import Path

import pytest

from tests.fakes.reporter import FakeReporter
from tests.unit.cli.dns_default.conftest import DockerHost
from weave_cli.base.settings import read_settings
from weave_cli.cli.dns_default import files
from weave_cli.cli.dns_default.changes import apply_edits, plan_reset
from weave_cli.cli.dns_default.state import read_docker_dns
from weave_cli.cli.doctor.checks.default_dns_effects import check_outdated_upstream, check_upstream
from weave_cli.cli.doctor.checks.resolvers import check_default
from weave_cli.host.system.replaced_servers import ReplacedServers

_WEAVE = "172.17.0.1"
_SERVERS = [_WEAVE, "192.0.2.53"]
_OLD = "192.0.2.1"
_NEW = "192.0.2.2"
_PUBLIC = "192.0.2.8"


def _diagnose(address: str | None = _WEAVE, *, sees_host: bool = True) -> str:
    findings = check_default(read_docker_dns(read_settings({})), address, sees_host=sees_host)
    return "".join(f"{finding.verdict.label}: {finding.message}" for finding in findings)


@pytest.mark.parametrize(
    "text",
    [
        None,
        '{"debug":true}',
        '{\r\n\t"labels": ["é"],\r\n\t"x": {"dns": [1]}\r\n}\r\n',
        '{"dns": [ "192.0.2.53" ], "debug": true}',
        '{"dns": null}',
    ],
)
def test_disable_restores_the_file_exactly(host: DockerHost, text: str | None) -> None:
    if text is not None:
        host.config.write_bytes(text.encode())
    before = host.read_files()
    assert len(host.run("enable", "--dry-run")["data"]["deeds"]) == 2 and host.read_files() == before
    assert host.run("enable")["data"]["servers"] == _SERVERS
    assert json.loads(host.config.read_bytes()) == json.loads(text or "{}") | {"dns": _SERVERS}
    enabled = host.read_files()
    assert host.run("enable")["noticeCodes"] == ["nothing-to-do", "restart-needed"]
    assert len(host.run("disable", "--dry-run")["data"]["deeds"]) == 2 and host.read_files() == enabled
    host.weave_dns = ("172.29.0.1", 53)
    assert host.run("enable")["data"]["servers"] == ["172.29.0.1", "192.0.2.53"]
    disabled = host.run("disable")
    assert (disabled["data"]["enabled"], disabled["noticeCodes"]) == (False, ["restart-needed"])
    assert host.read_files() == before
    assert host.run("disable")["noticeCodes"] == ["nothing-to-do"]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize("text", ["", " \n", "{}", '{"debug": true}'])
def test_empty_files_and_byte_order_marks_become_plain_json(
    host: DockerHost, text: str, encoding: str
) -> None:
    host.config.write_text(text, encoding)
    host.run("enable")
    assert json.loads(host.config.read_text()) == json.loads(text.strip() or "{}") | {"dns": _SERVERS}
    host.run("disable")
    assert json.loads(host.config.read_text()) == json.loads(text.strip() or "{}")


@pytest.mark.parametrize("encoding", ["utf-16", "latin-1"])
def test_a_file_in_another_encoding_is_left_alone(host: DockerHost, encoding: str) -> None:
    host.config.write_text('{"labels": ["hôte=1"]}', encoding)
    before = host.config.read_bytes()
    assert "daemon.json is not encoded in UTF-8" in json.dumps(host.run("enable"))
    assert host.config.read_bytes() == before


@pytest.mark.parametrize(
    "data",
    [
        b'{"a": 1,}',
        b"[]",
        b'{"a": NaN}',
        b'{"dns": "1.1.1.1"}',
        b'{"dns": [], "dns": []}',
    ],
)
def test_invalid_file_is_left_alone(host: DockerHost, data: bytes) -> None:
    host.config.write_bytes(data)
    before = host.read_files()
    assert "/etc/docker/daemon.json is invalid" in host.run("enable")["error"]["message"]
    assert host.read_files() == before


def test_link_and_mode_of_the_configured_file_are_kept(host: DockerHost) -> None:
    target = host.write("/srv/docker.json", "{}\n")
    target.chmod(0o640)
    (host.root / "etc/own.json").symlink_to("/srv/docker.json")
    host.arguments = ("--config-file", "etc/own.json", "--dns-search=lan")
    assert host.run("enable")["data"]["file"] == "/etc/own.json"
    assert json.loads(target.read_text()) == {"dns": _SERVERS} and target.stat().st_mode & 0o777 == 0o640
    host.arguments = ()
    assert "now reads /etc/docker/daemon.json" in host.run("enable")["error"]["message"]
    host.arguments = None
    assert "cannot find the process" in host.run("enable")["error"]["message"]
    host.run("disable")
    assert target.read_text() == "{}\n" and not host.config.exists()


def test_dockerd_may_have_a_suffix_in_its_name(host: DockerHost) -> None:
    host.program = "/opt/docker/dockerd-29"
    host.arguments = ("--config-file=/etc/own.json",)
    assert host.run("enable")["data"]["file"] == "/etc/own.json"


def test_failed_write_leaves_nothing_behind(host: DockerHost, monkeypatch: pytest.MonkeyPatch) -> None:
    def replace(source: str, target: Path) -> None:
        if target == host.config:
            raise OSError(errno.EBUSY, "Device or resource busy")
        os.rename(source, target)

    host.config.write_text("{}")
    before = host.read_files()
    monkeypatch.setattr(os, "replace", replace)
    assert "cannot write /etc/docker/daemon.json" in host.run("enable")["error"]["message"]
    assert host.read_files() == before


def test_dns_on_the_command_line_of_dockerd_is_never_duplicated(host: DockerHost) -> None:
    before = host.read_files()
    host.arguments = ("--dns", "192.0.2.1")
    assert f"--dns={_WEAVE} --dns=192.0.2.1" in host.run("enable")["error"]["hint"]
    host.arguments = (f"--dns={_WEAVE}", "--dns=192.0.2.1")
    assert host.run("enable")["data"]["enabled"] and host.run("disable")["error"]
    assert host.read_files() == before


@pytest.mark.parametrize(
    ("listed", "behind_stub", "fallbacks"),
    [
        ("127.0.0.53", "192.0.2.1", ["192.0.2.1"]),
        ("127.0.0.1 ::1", "", []),
        (f"{_WEAVE} fe80::1%eth0 nonsense 0.0.0.0 192.0.2.2", "192.0.2.1", ["192.0.2.2"]),
        ("2001:db8::1 192.0.2.1 192.0.2.1 192.0.2.2", "", ["192.0.2.1", "192.0.2.2"]),
    ],
)
def test_fallbacks_are_the_servers_that_containers_reach(
    host: DockerHost, listed: str, behind_stub: str, fallbacks: list[str]
) -> None:
    for path, servers in (("/etc/resolv.conf", listed), ("/run/systemd/resolve/resolv.conf", behind_stub)):
        host.write(path, "".join(f"nameserver {server}\n" for server in servers.split()))
    document = host.run("enable")
    assert document["data"]["servers"] == [_WEAVE, *fallbacks]
    assert ("--fallback ADDRESS" in document["notices"][0]) == (not fallbacks)


def test_former_servers_become_the_fallback_and_chosen_ones_are_remembered(host: DockerHost) -> None:
    host.config.write_text('{"dns": ["192.0.2.1"]}')
    document = host.run("enable")
    assert document["data"]["servers"] == [_WEAVE, "192.0.2.1"]
    assert host.run("enable", "--no-fallback")["data"]["servers"] == [_WEAVE]
    host.run("enable", "--fallback=192.0.2.2")
    assert host.run("enable")["data"]["servers"] == [_WEAVE, "192.0.2.2"]
    host.run("disable")
    assert host.config.read_text() == '{"dns": ["192.0.2.1"]}'


@pytest.mark.parametrize(
    "arguments",
    [
        "on",
        "--dry-run",
        "disable --no-fallback",
        "enable --fallback=192.0.2.1 --no-fallback",
        "enable --fallback=192.0.2.1 --fallback=192.0.2.2 --fallback=192.0.2.3",
        *(
            f"enable --fallback={server}"
            for server in ("", "dns.example", "127.0.0.53", "192.0.2.1:53", _WEAVE)
        ),
    ],
)
def test_bad_arguments_change_nothing(host: DockerHost, arguments: str) -> None:
    assert host.run(*arguments.split())["error"]["code"] in ("usage", "bad-address")
    assert not any(host.config.parent.iterdir())


@pytest.mark.parametrize("listener", [("127.0.0.1", 53), (_WEAVE, 5353)])
def test_weavedns_must_be_reachable_for_containers(host: DockerHost, listener: tuple[str, int]) -> None:
    host.weave_dns = listener
    assert host.run("enable")["error"]["code"] == "dns-unreachable"


def test_reset_keeps_later_edits_and_what_weave_did_not_write(host: DockerHost) -> None:
    host.run("enable")
    host.config.write_text(f'{{"dns": ["{_WEAVE}", "192.0.2.9"], "debug": true}}')
    apply_edits(plan_reset(FakeReporter()))
    assert host.config.read_text() == '{"dns": ["192.0.2.9"], "debug": true}'
    host.config.write_text(f'{{"dns": ["{_WEAVE}"], "debug": true}}')
    assert not list(plan_reset(FakeReporter())) and host.run()["data"]["enabled"]
    host.run("disable")
    assert host.config.read_text() == '{"debug": true}'


@pytest.mark.parametrize("path", [files.DAEMON_JSON, files.RECORD])
def test_reset_only_warns_about_a_damaged_file(host: DockerHost, path: str) -> None:
    host.run("enable")
    host.write(path, '{"file": 1')
    before, reporter = host.read_files(), FakeReporter()
    apply_edits(plan_reset(reporter))
    assert path in reporter.notices[0] and host.read_files() == before


def test_doctor_follows_the_setting(host: DockerHost) -> None:
    assert _diagnose() == ""
    host.run("enable")
    assert _diagnose().startswith("warning: Docker has not been restarted")
    host.write("/proc/sys/kernel/random/boot_id", "second\n")
    assert _diagnose().startswith("ok") and not host.run()["data"]["restartNeeded"]
    assert "moved to 172.29.0.1" in _diagnose("172.29.0.1") and "weaveDNS is off" in _diagnose(None)
    assert host.run("enable", "--no-fallback")["data"]["restartNeeded"]
    host.restart_docker()
    assert _diagnose().startswith("note") and _diagnose(sees_host=False).startswith("warning")
    host.arguments = ("--dns=192.0.2.1",)
    assert _diagnose().startswith("failure")
    host.arguments = ()
    host.config.write_text("{}")
    assert "no longer the first" in _diagnose()


@pytest.mark.parametrize(("options", "kept"), [("ndots:1", "attempts:2"), ("edns0 ndots:0", "edns0")])
def test_ndots_of_the_host_is_kept_from_containers(host: DockerHost, options: str, kept: str) -> None:
    host.config.write_text('{"debug":true}')
    host.run("enable")
    record = json.loads((host.root / files.RECORD[1:]).read_text())
    del record["options"]  # as weave 0.3.0 wrote it
    host.write(files.RECORD, json.dumps(record))
    host.restart_docker()
    host.write("/etc/resolv.conf", f"nameserver 192.0.2.53\noptions {options}\n")
    assert host.run("enable")["data"]["restartNeeded"]
    assert json.loads(host.config.read_text()) == {"debug": True, "dns": _SERVERS, "dns-opts": [kept]}
    assert "nothing-to-do" in host.run("enable")["noticeCodes"]
    host.run("disable")
    assert host.config.read_text() == '{"debug":true}'


def test_resolver_options_of_the_user_are_left_alone(host: DockerHost) -> None:
    host.write("/etc/resolv.conf", "nameserver 192.0.2.53\noptions ndots:1\n")
    host.run("enable")
    host.config.write_text(host.config.read_text().replace("attempts:2", "ndots:3"))
    host.run("disable")
    assert host.run("enable")["notices"][0].startswith("WARNING: with ndots")
    assert json.loads(host.config.read_text())["dns-opts"] == ["ndots:3"]
    host.config.unlink()
    host.arguments = ("--dns-opt=rotate",)  # dockerd would not start with both
    host.run("enable")
    assert json.loads(host.config.read_text()) == {"dns": _SERVERS}


def test_a_huge_file_is_refused(host: DockerHost) -> None:
    host.config.touch()
    os.truncate(host.config, 64 << 20)
    assert "it is larger than" in host.run("enable")["error"]["message"]


def _read_upstream() -> list[str]:
    record = files.read_record()
    assert record
    return list(record.upstream)


@pytest.mark.parametrize("options", [(), ("--no-fallback",), ("--fallback=192.0.2.2",)])
@pytest.mark.parametrize(
    ("former", "upstream"),
    [([], []), (["2001:DB8::1", _WEAVE, "127.0.0.1", "192.0.2.1"], ["2001:db8::1", "192.0.2.1"])],
)
def test_only_replaced_servers_become_the_upstream(
    host: DockerHost, options: tuple[str, ...], former: list[str], upstream: list[str]
) -> None:
    host.config.write_text(json.dumps({"dns": former}))
    host.run("enable", *options)
    assert "nothing-to-do" in host.run("enable")["noticeCodes"]
    assert _read_upstream() == upstream


def test_doctor_follows_a_change_of_the_resolver(host: DockerHost) -> None:
    def diagnose(upstream: str, *, responds: bool = True) -> str:
        findings = check_upstream(read_docker_dns(read_settings({})), _WEAVE, [upstream], lambda _: responds)
        return "".join(f"{finding.verdict.label}: {finding.message}" for finding in findings)

    host.config.write_text('{"dns": ["192.0.2.1"]}')
    host.run("enable")
    host.config.write_text(json.dumps({"dns": [_WEAVE, "192.0.2.2"]}))
    assert diagnose("192.0.2.1").startswith("note: weaveDNS has replaced 192.0.2.2")
    host.run("enable")
    assert diagnose("192.0.2.1").startswith("warning: the router has not learned")
    assert "no response" in diagnose("192.0.2.2", responds=False)
    assert not diagnose("192.0.2.2")
    host.restart_docker()
    assert "bypass 192.0.2.2" in host.run("disable")["notices"][0]
    assert json.loads(host.config.read_text()) == {"dns": ["192.0.2.2"]}


@pytest.mark.parametrize("enables_again", [False, True])
@pytest.mark.parametrize(
    ("former", "options", "edited", "upstream"),
    [
        pytest.param([_OLD], [], [], [_OLD], id="fallback deleted"),
        pytest.param([_OLD, _PUBLIC], [], [_PUBLIC], [_OLD, _PUBLIC], id="one of two deleted"),
        pytest.param([_OLD], [], [_OLD, _PUBLIC], [_OLD], id="fallback added"),
        pytest.param([_OLD], ["--no-fallback"], [_PUBLIC], [_OLD], id="first fallback added"),
        pytest.param([_OLD], [f"--fallback={_PUBLIC}"], [], [_OLD], id="chosen fallback deleted"),
        pytest.param([_OLD], [f"--fallback={_PUBLIC}"], ["192.0.2.9"], [_OLD], id="chosen fallback swapped"),
        pytest.param([_OLD], [], [_NEW], [_NEW], id="server swapped"),
        pytest.param(
            [_OLD, "192.0.2.3"], [], [_NEW, "192.0.2.3"], [_NEW, "192.0.2.3"], id="one of two swapped"
        ),
        pytest.param(
            [_OLD],
            [f"--fallback={_OLD}", f"--fallback={_PUBLIC}"],
            [_NEW, _PUBLIC],
            [_NEW],
            id="server swapped next to a chosen fallback",
        ),
    ],
)
def test_daemons_doctor_and_commands_agree_on_an_edit(
    host: DockerHost,
    former: list[str],
    options: list[str],
    edited: list[str],
    upstream: list[str],
    *,
    enables_again: bool,
) -> None:
    host.config.write_text(json.dumps({"dns": former}))
    host.run("enable", *options)
    host.restart_docker()
    host.config.write_text(json.dumps({"dns": [_WEAVE, *edited]}))
    if enables_again:
        assert host.run("enable")["data"]["servers"] == [_WEAVE, *edited]
        assert "nothing-to-do" in host.run("enable")["noticeCodes"]
    assert list(ReplacedServers().read(host.root)) == upstream
    assert host.run()["data"]["servers"] == [_WEAVE, *edited]
    for finding in check_upstream(read_docker_dns(read_settings({})), _WEAVE, upstream, lambda _: True):
        assert "no longer lists" in finding.message
        assert not options and set(upstream) - set(edited)
    assert f"bypass {', '.join(upstream)}." in host.run("disable")["notices"][0]
    restored = json.loads(host.config.read_text())["dns"]
    assert restored in (upstream, edited, [*upstream, *edited]) and set(restored) & set(upstream)
    assert ReplacedServers().read(host.root) == ()


@pytest.mark.parametrize(
    ("edited", "restored"),
    [
        ([_WEAVE, _NEW, _OLD], [_NEW, _OLD]),
        ([_NEW, _WEAVE, _OLD], [_NEW, _OLD]),
        ([_WEAVE, _PUBLIC], [_PUBLIC]),
        ([_WEAVE], [_OLD, _PUBLIC]),
    ],
)
def test_disable_keeps_an_edited_list(host: DockerHost, edited: list[str], restored: list[str]) -> None:
    host.config.write_text(json.dumps({"dns": [_OLD, _PUBLIC]}))
    host.run("enable")
    host.config.write_text(json.dumps({"dns": edited}))
    host.run("disable")
    assert json.loads(host.config.read_text()) == {"dns": restored}


def test_enable_between_a_deletion_and_an_addition_keeps_the_server(host: DockerHost) -> None:
    host.config.write_text(json.dumps({"dns": [_OLD]}))
    for fallbacks in ([], [_PUBLIC]):
        host.run("enable")
        host.config.write_text(json.dumps({"dns": [_WEAVE, *fallbacks]}))
    assert ReplacedServers().read(host.root) == (_OLD,)


def test_swap_that_meant_only_the_fallback_can_be_taken_back(host: DockerHost) -> None:
    host.config.write_text(json.dumps({"dns": [_OLD]}))
    host.run("enable")
    host.config.write_text(json.dumps({"dns": [_WEAVE, _PUBLIC]}))
    assert ReplacedServers().read(host.root) == (_PUBLIC,)
    host.config.write_text(json.dumps({"dns": [_OLD]}))
    assert host.run("enable", f"--fallback={_PUBLIC}")["data"]["servers"] == [_WEAVE, _PUBLIC]
    assert ReplacedServers().read(host.root) == (_OLD,)


@pytest.mark.parametrize("servers", [[_NEW], []])
def test_doctor_says_how_to_drop_a_server_that_was_kept(host: DockerHost, servers: list[str]) -> None:
    host.config.write_text(json.dumps({"dns": [_OLD]}))
    host.run("enable", "--no-fallback")
    host.config.write_text(json.dumps({"dns": [_WEAVE, *servers]}))
    (finding,) = check_upstream(read_docker_dns(read_settings({})), _WEAVE, [_OLD], lambda _: False)
    assert _OLD in finding.message and f"without {_WEAVE}, run: weave dns-default enable" in str(finding.fix)
    host.config.write_text(json.dumps({"dns": servers}))
    host.run("enable")
    assert list(ReplacedServers().read(host.root)) == servers


@pytest.mark.parametrize("enables_again", [False, True])
def test_doctor_notes_a_deleted_server_that_still_gets_queries(host: DockerHost, enables_again) -> None:
    def check():
        upstream = ReplacedServers().read(host.root)
        return list(check_upstream(read_docker_dns(read_settings({})), _WEAVE, upstream, lambda _: True))

    host.config.write_text(json.dumps({"dns": [_OLD, _NEW]}))
    host.run("enable")
    assert not check()
    host.config.write_text(json.dumps({"dns": [_WEAVE, _NEW]}))
    if enables_again:
        host.run("enable")
    (finding,) = check()
    assert f"still forwards other names to {_OLD}, which" in finding.message
    assert f"without {_WEAVE}, run: weave dns-default enable" in str(finding.fix)

    host.config.write_text(json.dumps({"dns": [_NEW]}))
    host.run("enable")
    assert ReplacedServers().read(host.root) == (_NEW,)
    assert not check()


def test_doctor_names_a_server_that_a_router_without_the_plugin_has_kept() -> None:
    (finding,) = check_outdated_upstream(["192.0.2.1", "192.0.2.2"], ["192.0.2.2"])
    assert "to 192.0.2.1, which" in finding.message
    assert not list(check_outdated_upstream(["192.0.2.2"], ["192.0.2.2"]))


@pytest.mark.parametrize("option", ["--no-fallback", "--fallback=192.0.2.2"])
def test_a_fallback_that_the_user_listed_is_not_an_upstream(host: DockerHost, option: str) -> None:
    host.config.write_text(json.dumps({"dns": [_WEAVE, "192.0.2.1"]}))
    for options in ((option,), (), ("--fallback=192.0.2.3",), ()):
        host.run("enable", *options)
        assert _read_upstream() == []
        assert not list(check_upstream(read_docker_dns(read_settings({})), _WEAVE, [], lambda _: True))


def test_a_fallback_that_the_user_edited_is_not_an_upstream(host: DockerHost) -> None:
    host.run("enable")
    host.config.write_text(json.dumps({"dns": [_WEAVE, "192.0.2.1"]}))
    for options in ((), ("--fallback=192.0.2.3",), ()):
        host.run("enable", *options)
        assert _read_upstream() == []
