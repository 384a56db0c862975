"""The proxy is transparent: output, bytes and terminals match direct access to Docker."""

from __future__ import annotations

import re
from typing import Final

import pytest

from tests.lab.harness.hosts import LabHost
from tests.lab.harness.matrix import on_engines
from tests.lab.proxy.proxy_calls import CALLS, SDK

_DATA: Final = "/tmp/passage"
_DIRECT: Final = "unix:///var/run/docker.sock"
_PROXY: Final = "unix:///var/run/weave/weave.sock"
#: Output that may differ: IDs, timestamps and ports.
_VARIES: Final = re.compile(
    r"[0-9a-f]{64}|\b[0-9a-f]{12}\b|\b\d{4}-\d\d-\d\dT[\d:.]+Z|0\.0\.0\.0:\d+|\[?::\]?:\d+"
)


def run_calls(host: LabHost, where: str) -> list[str]:
    """Run the calls against this socket, and return the output and exit status of each."""
    lines = [
        "set -o pipefail",
        f"export DOCKER_HOST={where} SOCKET={where.removeprefix('unix://')} DOCKER_BUILDKIT=0",
        "export NONE='-e WEAVE_CIDR=none' BEGUN=$(date +%s.%N)",
        f"mkdir -p {_DATA}; echo small >{_DATA}/small; head -c 5000000 /dev/zero >{_DATA}/large",
        rf"printf 'FROM busybox\nCOPY large /l\nRUN wc -c /l\n' >{_DATA}/Dockerfile",
    ]
    for call in CALLS:
        lines.append(f"echo '=====' ; {{ {call.replace('DATA', _DATA)}\n}} 2>&1; echo \"status $?\"")
    shown = host.run("bash -s", stdin="\n".join(lines), timeout=240).split("=====\n")[1:]
    return [_VARIES.sub("*", text) for text in shown]


# Only the older client can build with BuildKit without a further program.
@pytest.mark.night
@on_engines("28.5", "20.10")
@pytest.mark.plain_hosts
def test_calls_are_the_same_with_the_proxy_and_without(host: LabHost) -> None:
    host.run("weave launch-proxy", timeout=120)
    outputs = zip(CALLS, run_calls(host, _DIRECT), run_calls(host, _PROXY), strict=True)
    assert not [(call, direct, proxied) for call, direct, proxied in outputs if direct != proxied]

    sdk = [host.run(f"python3 - {where}", stdin=SDK, timeout=120) for where in (_DIRECT, _PROXY)]
    assert sdk[0] == sdk[1]
    raw = (
        "for path in _ping version images/busybox/json containers/nosuch/json 'events?since=0&until=1' x"
        "; do curl -si --unix-socket /var/run/{} http://d/$path | grep -v '^Date:'; done"
    )
    assert host.run(raw.format("weave/weave.sock")) == host.run(raw.format("docker.sock"))
    check_terminal(host)


def check_terminal(host: LabHost) -> None:
    """exec -it and run -it: size and its changes, Ctrl-C, and Ctrl-P Ctrl-Q."""
    host.run("docker run -d --init --name typed busybox sleep 1d")
    with host.terminal(f"docker -H {_PROXY} exec -it typed sh") as terminal:
        terminal.wait_for(r"# ")
        terminal.resize(rows=33, columns=91)
        terminal.press("while ! stty size | grep '33 91'; do sleep 0.1; done; echo si''zed\n")
        terminal.wait_for(r"33 91\s+sized")
        terminal.press("sh -c 'echo rea''dy; exec sleep 1000'\n")
        terminal.wait_for(r"ready")
        terminal.press("\x03")
        terminal.press("echo ali''ve\n")
        terminal.wait_for(r"alive")
        terminal.press("exit 5\n")
        assert terminal.wait_for_end() == 5
    with host.terminal(f"docker -H {_PROXY} run -it --name left -e WEAVE_CIDR=none busybox") as terminal:
        terminal.wait_for(r"# ")
        terminal.press("echo he''re\n")
        terminal.wait_for(r"here")
        terminal.press("\x10\x11")
        assert terminal.wait_for_end() == 0
    # Newer clients exit with an error, "read escape sequence", with or without the proxy.
    assert attached_and_detached(host, _PROXY) == attached_and_detached(host, _DIRECT)
    assert host.run("docker inspect -f '{{.State.Running}}' left").strip() == "true"
    host.run("docker rm -f left")


def attached_and_detached(host: LabHost, where: str) -> int:
    """The exit status of a client that leaves `left` with Ctrl-P Ctrl-Q."""
    with host.terminal(f"docker -H {where} attach left") as terminal:
        terminal.press("echo aga''in\n")
        terminal.wait_for(r"again")
        terminal.press("\x10\x11")
        return terminal.wait_for_end()
