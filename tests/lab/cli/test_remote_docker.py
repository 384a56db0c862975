"""Remote Docker and non-root users: commands behave the same and leave nothing behind."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import pytest

from tests.lab.harness.hosts import AS_DOCKER_USER, LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.remote_docker import has_no_helper, listening
from tests.lab.proxy.certificates import MAKE_CERTIFICATES

PASSWORD: Final = "corr3ct-h0rse"
#: A fake ssh that connects to the engine as the remote command would.
_SSH: Final = """#!/bin/sh
case "$*" in *"-l me "*"-- far docker system dial-stdio") ;; *) exit 255 ;; esac
exec docker -H tcp://$HOST1:2375 system dial-stdio
"""


@pytest.fixture
def behind_tls(two_hosts: tuple[LabHost, LabHost]) -> Iterator[tuple[LabHost, LabHost, str]]:
    """Host 1, whose engine requires a certificate; host 2; and the variables that connect 2 to 1."""
    host1, host2 = two_hosts
    host1.run(MAKE_CERTIFICATES.format(where="/run/operator/tls", ip=host1.ip))
    certificates = {
        name: host1.run(f"cat /run/operator/tls/{name}.pem") for name in ("ca", "client-cert", "client-key")
    }
    host2.run("mkdir -p /run/operator/certs")
    for name, text in certificates.items():
        host2.run(f"cat > /run/operator/certs/{name.removeprefix('client-')}.pem", stdin=text)
    host2.stop_engine()
    files = [f"--tls{key}=/run/operator/tls/{file}.pem" for key, file in _TLS_FILES]
    with listening(host1, "--tlsverify", *files, "-H", "tcp://0.0.0.0:2376"):
        yield (
            host1,
            host2,
            "export DOCKER_HOST=tcp://$HOST1:2376 DOCKER_TLS_VERIFY=1 DOCKER_CERT_PATH=/run/operator/certs;",
        )


_TLS_FILES: Final = (("cacert", "ca"), ("cert", "server-cert"), ("key", "server-key"))


@contextmanager
def inspected(host: LabHost) -> Iterator[list[str]]:
    """Collect `docker inspect` output of helper containers. The list is filled on exit."""
    seen: list[str] = []
    host.run(
        "rm -f /run/inspected; touch /run/look; (while [ -e /run/look ]; do docker ps -aq"
        " --filter label=works.weave.component=helper | xargs -r docker inspect; sleep 0.3; done"
        " >/run/inspected 2>/dev/null) </dev/null >/dev/null 2>&1 &"
    )
    try:
        yield seen
    finally:
        host.run("rm /run/look; sleep 0.5")
        seen.append(host.run("cat /run/inspected"))


@pytest.mark.night
def test_every_command_acts_on_the_remote_host(behind_tls: tuple[LabHost, LabHost, str]) -> None:
    host1, host2, remote_env = behind_tls
    host1.run("docker run -d --init --name box -h box.weave.local busybox sleep 1000")
    host2.run(f"rm -f /run/operator/password; umask 077; echo {PASSWORD} > /run/operator/password")

    host1.run("docker images -aq --filter label=works.weave.content | xargs -r docker rmi -f")
    result = host2.sh(f"{remote_env} weave status", timeout=120)
    assert (result.status, result.stdout) == (1, "\n\n")
    assert result.stderr.startswith("Building image weave-cli:")
    assert "Have you launched it?\nTo start a new mesh, run 'weave launch --encrypt'" in result.stderr
    with inspected(host1) as seen:
        assert (
            host2.run(
                f"{remote_env} weave launch --password-file /run/operator/password --nickname far",
                timeout=120,
            )
            == ""
        )
    assert "weavehelper" in seen[0] and '"Privileged": false' in seen[0]
    assert PASSWORD not in seen[0] and "nickname" not in seen[0]
    assert (
        host1.run("docker exec weave cat /weave/password 2>/dev/null || docker cp weave:/weave/password -")
        != ""
    )

    for command in (
        *(
            "weave status",
            "weave status peers",
            "weave report -f '{{.Router.NickName}}'",
            "weave dns-args --name x",
        ),
        *("weave version", "weave docker-bridge-ip", "weave status topology", "weave -o json version"),
    ):
        assert host2.run(f"{remote_env} {command}") == host1.run(command), command
    assert "Encryption: enabled" in host1.run("weave status")
    assert (address := host2.run(f"{remote_env} weave attach --rewrite-hosts box")).startswith("10.32.0.")
    assert f"{address}    box.weave.local box" in host1.run("docker exec box cat /etc/hosts")
    box = host1.run("docker inspect -f '{{.State.Pid}}' box")
    neighbour = "/proc/sys/net/ipv4/neigh/ethwe/base_reachable_time"
    assert host1.run(f"nsenter -t {box} -n cat {neighbour}") == "5"
    assert host2.run(f"{remote_env} weave dns-lookup box") == address
    assert host2.run(f"{remote_env} weave ps box") == host1.run("weave ps box") != ""
    exposed = host2.run(f"{remote_env} weave expose -h gate.weave.local")
    assert host1.run("weave dns-lookup gate") == exposed
    assert host2.run(f"{remote_env} weave ps") == host1.run("weave ps")
    _check_remote_proxy(host1, host2, remote_env)

    host2.run("echo GREETING=hello > /run/operator/variables")
    options = "--env-file /run/operator/variables --add-host=db:10.0.0.7 --name web busybox sleep 1000"
    run = f"weave run 10.9.1.1/24 {options}"
    assert host2.run(f"{remote_env} {run}") == host1.run("docker inspect -f '{{.Id}}' web")
    assert host1.run("docker exec web env | grep GREETING") == "GREETING=hello"
    assert "10.0.0.7     db" in host1.run("docker exec web cat /etc/hosts")
    assert host1.run("weave ps web").endswith(" 10.9.1.1/24")
    assert host1.run("docker inspect -f '{{.Config.Hostname}}' web") == "web.weave.local"

    host2.run(f"{remote_env} weave status topology --svg /run/operator/mesh.svg")
    assert host2.run("head -c4 /run/operator/mesh.svg") == "<svg"
    refused = host2.sh(f"{remote_env} weave attach nobody")
    assert (refused.status, refused.stdout) == (1, "")
    assert refused.stderr == host1.sh("weave attach nobody").stderr
    assert (
        host2.sh(f"{remote_env} weave launch").stderr == "weave is already running\n"
        "You can stop it with 'weave stop-router', or change options with 'weave relaunch'.\n"
    )
    _check_remote_diagnostics(host1, host2, remote_env)
    host2.run(
        f"{remote_env} weave detach box && {remote_env} weave hide && {remote_env} weave reset", timeout=120
    )
    assert host1.sh("ip link show weave").status == 1
    assert has_no_helper(host1)
    assert host2.run("ip -o link | grep -c weave || true") == "0", "the local host is unchanged"

    wrong = host2.sh(f"{remote_env} DOCKER_CERT_PATH=/nonexistent weave launch")
    assert wrong.status == 1 and wrong.stderr.startswith("cannot connect to Docker with TLS at tcp://")


def _check_remote_proxy(host1: LabHost, host2: LabHost, remote_env: str) -> None:
    """The proxy is reachable over TCP with Docker's certificates, but not if it only has a Unix socket."""
    assert host2.run(f"{remote_env} weave config") == f"-H=tcp://{host1.ip}:12375"
    host2.run(f"{remote_env} weave stop-proxy")
    for command, status in (("env", 0), ("config", 1)):
        absent = host2.sh(f"{remote_env} weave {command}")
        assert (absent.status, absent.stdout) == (status, "")
        assert absent.stderr == "There is no proxy to point to: 'weave launch-proxy' starts it.\n"
    host1.run("weave launch-proxy -H unix:///run/proxy.sock", timeout=120)
    refused = host2.sh(f"{remote_env} weave env; weave config")
    assert (refused.status, refused.stdout) == (1, "")
    assert "The proxy listens at unix:///run/proxy.sock only" in refused.stderr
    host2.run(f"{remote_env} weave stop-proxy && weave launch-proxy", timeout=120)
    proxy, docker = f"tcp://{host1.ip}:12375", f"tcp://{host1.ip}:2376"
    assert host2.run(f"{remote_env} weave env") == f"export DOCKER_HOST={proxy} ORIG_DOCKER_HOST={docker}"
    seen = host2.run(
        f"{remote_env} eval $(weave env) && echo $DOCKER_HOST && docker run --rm busybox hostname -i &&"
        " weave env && eval $(weave env --restore) && echo $DOCKER_HOST &&"
        " docker run --rm busybox hostname -i && docker $(weave config) run --rm busybox hostname -i"
    ).splitlines()
    assert [seen[0], seen[2], seen[3]] == [proxy, f"export DOCKER_HOST={proxy}", docker]
    assert [address.startswith("10.32.") for address in (seen[1], seen[4], seen[5])] == [True, False, True]
    host2.run(f"{remote_env} eval $(weave env) && weave stop-proxy")
    assert host2.sh(f"{remote_env} weave config").status == 1


def _check_remote_diagnostics(host1: LabHost, host2: LabHost, remote_env: str) -> None:
    """Doctor and the connectivity test give the same results as on the host itself."""

    def findings(host: LabHost, typed: str) -> list[tuple[str, str]]:
        rows = json.loads(host.sh(f"{typed} -o json", timeout=120).stdout)["data"]["findings"]
        return [(finding["category"], finding["code"]) for finding in rows]

    seen = findings(host2, f"{remote_env} weave doctor")
    assert seen == findings(host1, "weave doctor")
    assert {category for category, _ in seen} >= {"kernel", "docker", "ports", "firewall", "plugin"}

    result = host2.sh(f"{remote_env} weave connectivity test --hosts -o json", timeout=120)
    assert result.status == 0, result
    targets = json.loads(result.stdout)["data"]["targets"]
    assert [(target["host"], len(target["probes"]), target["loss"]) for target in targets] == [("", 6, None)]
    assert "weave-test-" not in host1.run("docker ps -a --format '{{.Names}}'")
    unknown = host2.sh(f"{remote_env} weave connectivity test --hosts nobody")
    assert (unknown.status, unknown.stdout) == (1, "")
    assert unknown.stderr == "unknown host: nobody\nHosts in the mesh: this host only.\n"


@pytest.mark.night
def test_interrupted_or_killed_command_leaves_nothing_on_the_remote_host(
    two_hosts: tuple[LabHost, LabHost],
) -> None:
    host1, host2 = two_hosts
    host2.stop_engine()
    # Hosts of the lab share the home of this machine's root.
    remote_env = "export DOCKER_CONFIG=/run/operator PATH=/run/operator/bin:$PATH;"
    host2.run("rm -rf /run/operator; mkdir -p /run/operator/bin && cat > /run/operator/bin/ssh", stdin=_SSH)
    host2.run("chmod +x /run/operator/bin/ssh")
    host2.run(f"{remote_env} docker context create far --docker host=ssh://me@far && docker context use far")
    with listening(host1, "--tls=false", "-H", "tcp://0.0.0.0:2375"):
        host1.run("docker run -d --init --name box busybox sleep 1000")
        # The router expects two more hosts, so it cannot allocate addresses yet.
        host2.run(f"{remote_env} weave launch --init-peer-count 3", timeout=120)
        waiting = "TERM=xterm env --default-signal=INT weave attach box"
        with host2.terminal(f"{remote_env} set -m; {waiting} & read; kill -INT $!; wait $!") as typed:
            typed.wait_for("waiting for an address")
            until(lambda: not has_no_helper(host1), 10, "a helper waits")
            typed.type("")
            assert typed.wait_for_end() == 130
            assert "interrupted" in typed.seen
        assert has_no_helper(host1)
        # A helper that was created but not started stays until `weave reset`.
        running = "curl -sf $HOST1:2375/containers/json | grep -q weavehelper-"
        pause = f"until {running}; do sleep 0.2; done; sleep 1"
        for signal, status in (("TERM", 143), ("KILL", 137)):
            ended = host2.sh(f"{remote_env} weave attach box & {pause}; kill -{signal} $!; wait $!")
            assert ended.status == status
            until(lambda: has_no_helper(host1), 10, "the helper has ended")
        killed = host2.sh(f"{remote_env} weave prime & sleep 1; kill -KILL $!; wait $!")
        assert killed.status == 137
        until(
            lambda: "inside" not in host1.run("docker top weaveplugin"),
            10,
            "no remote command runs in the plugin's container",
        )
        assert "ethwe" not in host1.run("docker exec box ip link")
        host2.run(f"{remote_env} weave reset", timeout=60)


def test_docker_user_does_not_need_root(host: LabHost) -> None:
    user = AS_DOCKER_USER
    host.run("docker run -d --init --name box busybox sleep 1000")
    host.run(f"{user} weave setup && {user} weave launch", timeout=120)
    assert host.run(f"{user} weave status") == host.run("weave status")
    address = host.run(f"{user} weave attach box")
    assert host.run(f"{user} weave ps box") == host.run("weave ps box")
    assert host.run("weave ps box").endswith(f" {address}/12")
    host.run(f"{user} weave dns-args && {user} weave run --name web busybox sleep 1000")
    assert host.run("weave ps web") != ""
    host.run(f"{user} weave expose && {user} weave reset", timeout=60)
    assert host.sh("ip link show weave").status == 1
    assert has_no_helper(host)
