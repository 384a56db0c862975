from __future__ import annotations

from typing import Any

import pytest

from weave_cli.base.errors import UsageError
from weave_cli.deploy.config.extra_options import add_to_host_config, parse_extra_options, resolve_variables


@pytest.mark.parametrize(
    ("text", "host_config"),
    [
        ("", {}),
        ("-m512m", {"Memory": 512 << 20}),
        ("--memory 1gb --memory-swap=-1", {"Memory": 1 << 30, "MemorySwap": -1}),
        (
            "-c 512 --cpuset-cpus 0,1 --cpus=1.5",
            {"CpuShares": 512, "CpusetCpus": "0,1", "NanoCpus": 1_500_000_000},
        ),
        ("-v /a:/a --volume='/b c:/b'", {"Binds": ["/a:/a", "/b c:/b"]}),
        ("--restart on-failure:3", {"RestartPolicy": {"Name": "on-failure", "MaximumRetryCount": 3}}),
        ("--log-driver journald", {"LogConfig": {"Type": "journald", "Config": {}}}),
        ("--log-opt max-size=1m", {"LogConfig": {"Type": "json-file", "Config": {"max-size": "1m"}}}),
        ("--memory 1.5GiB", {"Memory": 3 << 29}),
        (
            "--device /dev/x:r",
            {"Devices": [{"PathOnHost": "/dev/x", "PathInContainer": "/dev/x", "CgroupPermissions": "r"}]},
        ),
        ("--ulimit nofile=10:20", {"Ulimits": [{"Name": "nofile", "Soft": 10, "Hard": 20}]}),
        (
            "--device /dev/x",
            {"Devices": [{"PathOnHost": "/dev/x", "PathInContainer": "/dev/x", "CgroupPermissions": "rwm"}]},
        ),
    ],
)
def test_options_are_translated_to_dockers_api(text: str, host_config: dict[str, Any]) -> None:
    assert parse_extra_options("WEAVE_DOCKER_ARGS", text).host_config == host_config


def test_variables_and_labels_are_parsed_and_hidden() -> None:
    extra = parse_extra_options("WEAVE_DOCKER_ARGS", "-e A=b=c --env=B= -l x")
    assert (extra.environment, extra.labels) == ({"A": "b=c", "B": ""}, {"x": ""})
    assert "b=c" not in repr(extra)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("--network bridge", "'--network': unsupported option"),
        ("--name x", "'--name': unsupported option"),
        ("busybox", "'busybox': unsupported option"),
        ("--memory much", "'--memory=much': expected a number"),
        ("--restart often", "no, always"),
        ("--cpus=x", "'--cpus=x'"),
        ("--cpus=inf", "'--cpus=inf'"),
        ("-e", "missing value"),
        ("--volume", "missing value"),
        ("-e =x", "expected NAME"),
        ("-v 'x", "No closing quotation"),
    ],
)
def test_unsupported_options_are_refused(text: str, reason: str) -> None:
    with pytest.raises(UsageError, match=reason) as caught:
        parse_extra_options("WEAVE_DOCKER_ARGS", text)
    assert caught.value.message.startswith("invalid value in WEAVE_DOCKER_ARGS: ")
    assert "--memory" in (caught.value.hint or "")


@pytest.mark.parametrize(
    ("text", "option"),
    [
        ("-p 9999:9999", "--publish"),
        ("-p9999:9999", "--publish"),
        ("-P", "--publish-all"),
        ("--expose=80", "--expose"),
        ("--net host", "--net"),
        ("--privileged", "--privileged"),
    ],
)
def test_options_without_effect_are_ignored_with_a_warning(text: str, option: str) -> None:
    extra = parse_extra_options("WEAVE_DOCKER_ARGS", f"{text} --cpus=1")
    assert extra.host_config == {"NanoCpus": 1_000_000_000}
    assert [line.partition(":")[0] for line in extra.warnings] == ["WARNING"]
    assert extra.warnings[0].startswith(f"WARNING: {option} in WEAVE_DOCKER_ARGS has no effect: the ")


def test_lists_are_appended_and_values_replaced() -> None:
    ours: dict[str, Any] = {"Binds": ["/a:/a"], "RestartPolicy": {"Name": "always"}, "CapAdd": None}
    add_to_host_config(ours, parse_extra_options("X", "-v /b:/b --restart no --cap-add SYS_TIME"))
    assert ours == {
        "Binds": ["/a:/a", "/b:/b"],
        "RestartPolicy": {"Name": "no", "MaximumRetryCount": 0},
        "CapAdd": ["SYS_TIME"],
    }


def test_variable_without_value_is_taken_from_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SET", "a b")
    monkeypatch.setenv("EMPTY", "")
    monkeypatch.delenv("UNSET", raising=False)
    extra = parse_extra_options("WEAVE_DOCKER_ARGS", "-e SET --env=EMPTY -eUNSET -l SET")
    assert (extra.environment, extra.labels) == ({"SET": "a b", "EMPTY": ""}, {"SET": ""})


def test_passed_variables_reach_a_remote_command(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SET", "it's here")
    sent = resolve_variables({"WEAVE_DOCKER_ARGS": "-e SET", "WEAVEPROXY_DOCKER_ARGS": "--rm"})
    monkeypatch.delenv("SET")
    extra = parse_extra_options("WEAVE_DOCKER_ARGS", sent["WEAVE_DOCKER_ARGS"])
    assert (extra.environment, sent["WEAVEPROXY_DOCKER_ARGS"]) == ({"SET": "it's here"}, "--rm")
