"""Changes of a running host that fail, cut it off, or cannot take effect at once."""

import re
from pathlib import Path

import pytest

from tests.lab.helpers.checks import assert_refused
from tests.lab.helpers.operations import list_problems, report, start, wait_for_connections
from tests.lab.helpers.stored_config import CONFIG
from tests.lab.launch.containers import LIMIT_S

pytestmark = pytest.mark.night

_BAD_OPTION = "--metrics-addr 192.0.2.99:9100"


def test_status_and_doctor_show_what_is_pending(host):
    def check_pending(text):
        assert text in " ".join(list_problems(host, "daemons."))
        with host.terminal("weave status") as terminal:
            terminal.wait_for_end()
        assert text in " ".join(terminal.seen.split()) and not re.search("(?m)^OK", terminal.seen)

    host.run("weave launch --nickname first", timeout=LIMIT_S)
    host.run(f"sed -i s/first/edited/ {CONFIG}/config.json")
    check_pending("--nickname")
    start(host, "web")
    changes = host.run("weave relaunch --ipalloc-default-subnet 10.33.0.0/16 2>&1", timeout=LIMIT_S)
    assert "Set option --nickname=edited" in changes and report(host)["Router"]["NickName"] == "edited"
    check_pending("instead of 10.33.0.0/16")
    host.run("docker rm -f web weaveproxy")
    check_pending("not running")
    host.run("weave relaunch", timeout=LIMIT_S)
    assert start(host, "web").startswith("10.33.") and not list_problems(host, "daemons.")

    with host.terminal(f"weave relaunch {_BAD_OPTION}") as terminal:
        terminal.wait_for(r"(?s)Error: .*192\.0\.2\.99.*was rolled back", within_s=LIMIT_S)
        assert terminal.wait_for_end() == 1


@pytest.mark.plain_hosts
def test_reset_uses_the_stored_name_and_its_advice_keeps_the_secret(host):
    host.run("WEAVE_CONTAINER_NAME=mesh weave launch --encrypt --proxy=false", timeout=LIMIT_S)
    secret = host.run(f"grep password {CONFIG}/config.json")
    host.run("docker run --name stopped --net=weave busybox true")
    refused = host.sh("weave reset --keep-config")
    assert_refused(refused, "stopped")
    host.run(re.search(r"weave reset( --[a-z-]+)+", refused.stderr)[0], timeout=LIMIT_S)
    assert host.run("docker ps -q") == ""
    assert host.run(f"grep password {CONFIG}/config.json") == secret
    host.run("weave relaunch && docker top mesh && weave reset --force", timeout=LIMIT_S)
    assert host.run("docker ps -q; docker volume ls -q") == ""


def test_a_host_that_is_cut_off_is_told_how_to_revert(two_hosts):
    one, two = two_hosts
    one.run("weave launch-router --password right", timeout=LIMIT_S)
    two.run("echo right >/tmp/old; chmod 600 /tmp/old; weave launch-router --password right $HOST1")
    wait_for_connections(two, 1)
    assert_refused(two.sh('weave relaunch --password ""'), "--password is empty")
    for option in ("--port 7000", "--password wrong"):
        warning = two.run(f"weave relaunch {option} 2>&1", timeout=LIMIT_S)
        revert = re.search(r"(?s)is cut off.*go back: ([^\n]+)", warning)
        assert revert, warning
        two.run(revert[1].replace("OLD_PASSWORD_FILE", "/tmp/old"), timeout=LIMIT_S)
        wait_for_connections(two, 1, timeout=60)


def test_the_guide_changes_a_generated_password(three_hosts):
    guide = (Path(__file__).parents[3] / "docs/guides/encryption.md").read_text()
    section = guide.partition("## Changing the password")[2].replace("/root/", "/tmp/")
    commands = re.findall(r"(?s)```\n(.*?)```", section)[:3]
    one, two, three = three_hosts
    one.run("weave launch-router --encrypt", timeout=LIMIT_S)
    two.run(f"weave launch-router --join {one.run('weave invite -q')}", timeout=LIMIT_S)
    for command in ["umask 077; echo a-new-and-long-password >/tmp/new-password", *commands]:
        for host in (one, two):
            host.run(command, timeout=LIMIT_S)
            wait_for_connections(host, 1, timeout=60)
    three.run(f"weave launch-router --join {two.run('weave invite -q')}", timeout=LIMIT_S)
    wait_for_connections(three, 2, timeout=60)
    for host in three_hosts:
        assert f'"{b"a-new-and-long-password".hex()}"' in host.run(f"cat {CONFIG}/config.json")
