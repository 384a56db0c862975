"""A new user makes mistakes, and follows the advice that weave prints."""

from __future__ import annotations

import re

from tests.lab.harness.hosts import AS_DOCKER_USER, Lab, LabHost
from tests.lab.helpers.checks import assert_refused
from tests.lab.helpers.operations import report, start

_NEW_MESH = "weave launch --encrypt"
_JOIN = "weave launch --join TOKEN"


def _list_advised_launches(host: LabHost, command: str) -> list[str]:
    result = host.sh(command, timeout=120)
    assert result.status != 0, result
    return re.findall(r"'(weave (?:re)?launch[^']*)'", result.stderr)


def _check_first_advice(host: LabHost) -> None:
    for command in ("status", "invite", "relaunch", "launch --resume"):
        assert _list_advised_launches(host, f"weave {command}") == [_NEW_MESH, _JOIN]


def test_the_advice_leads_to_one_encrypted_mesh(lab: Lab) -> None:
    inviter, newcomer = lab.hosts(2)
    _check_first_advice(inviter)
    inviter.run(_NEW_MESH, timeout=120)
    start(inviter, "kept")
    refusal = inviter.sh("weave reset")
    assert_refused(refusal, "network weave: kept")
    assert "copy" not in refusal.stderr

    token = inviter.run("weave invite -q").strip()
    join = _JOIN.replace("TOKEN", token)
    for port in (6783, 6784):
        lab.block_udp(port, newcomer)
    failed = newcomer.sh(join, timeout=180)
    assert_refused(failed, "TCP works, but UDP does not")
    assert "UDP ports 6783 and 6784 in the firewalls of the inviter and its provider" in failed.stderr
    lab.unblock()
    _check_first_advice(newcomer)
    assert _JOIN in _list_advised_launches(newcomer, f"{AS_DOCKER_USER} weave invite")

    newcomer.run("weave launch-router", timeout=120)
    refusal = newcomer.sh(f"weave connect {token}")
    assert_refused(refusal, "'weave relaunch --join TOKEN'")
    assert token not in refusal.stderr + newcomer.run("docker logs weave 2>&1")
    assert _list_advised_launches(newcomer, _NEW_MESH)[0] == "weave relaunch --encrypt"
    newcomer.run(_list_advised_launches(newcomer, join)[0].replace("TOKEN", token), timeout=120)
    router = report(newcomer)["Router"]
    assert router["Encryption"] and len(router["Peers"]) == 2
    refusal = inviter.sh("weave reset")
    assert_refused(refusal, "attached containers")
    assert "copy" not in refusal.stderr

    newcomer.run("weave stop")
    assert _list_advised_launches(newcomer, "weave status") == ["weave launch --resume"]

    # The newcomer is reinstalled, starts a mesh of its own, and its token is pasted on the first host.
    newcomer.run("weave reset && weave launch-router --encrypt", timeout=120)
    assert "reinstalled" not in newcomer.sh(join).stderr
    refusal = inviter.sh(newcomer.run("weave invite"))
    assert_refused(refusal, "keep this host as it is")
    assert refusal.stderr.index("A reset deletes") < refusal.stderr.index("first run 'weave reset'")
