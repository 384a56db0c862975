"""The table of hosts and clients in docs/guides/install.md, as far as the lab can run them."""

from __future__ import annotations

import json
import shutil
from typing import Final

import pytest

from tests.advice import decided
from tests.lab.harness import debian
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.remote_docker import listening

pytestmark = pytest.mark.night

_PACKAGES: Final = "podman conmon libgpgme11 rootlesskit uidmap ^libsubid[0-9]+$".split()
_AS_USER: Final = "setpriv --reuid=1500 --regid=1500 --clear-groups"
_AS_CLIENT: Final = f"{_AS_USER} --inh-caps=+dac_read_search --ambient-caps=+dac_read_search"
_START_ENGINES: Final = f"""set -e
export PATH=$PATH:/tmp/engines/usr/bin HOME=/tmp/user
echo /tmp/engines/usr/lib/*-linux-gnu >/etc/ld.so.conf.d/engines.conf && ldconfig -X -i
echo rootless:x:1500:1500::/tmp/user:/bin/sh >>/etc/passwd
echo rootless:200000:65536 | tee /etc/subuid >/etc/subgid
install -d -o 1500 /tmp/user /run/user/1500
XDG_RUNTIME_DIR=/run/user/1500 {_AS_USER} rootlesskit --copy-up=/etc --copy-up=/run sh -c \
    'rm -f /run/docker /run/containerd /etc/docker
    exec dockerd -s vfs --bridge=none --iptables=false --ip-forward=false' >/tmp/rootless.log 2>&1 &
mount -t tmpfs tmpfs /dev/shm # for Podman's locks
HOME=/tmp podman --conmon /tmp/engines/usr/bin/conmon --storage-driver vfs --cgroup-manager cgroupfs \
    --events-backend none system service -t 0 unix:///run/podman.sock >/tmp/podman.log 2>&1 &
"""


def test_rootless_docker_and_podman_are_refused_in_one_line(spare_host: LabHost, tmp_path) -> None:
    host = spare_host
    debian.unpack(_PACKAGES, debian.find_release(), tmp_path / "root", tmp_path / "apt")
    shutil.copytree(tmp_path / "root", host.outside("/tmp/engines"), symlinks=True)
    host.run(_START_ENGINES)
    for name, path in (("rootless Docker", "/run/user/1500/docker.sock"), ("Podman", "/run/podman.sock")):
        variable = f"DOCKER_HOST=unix://{path}"
        until(lambda v=variable: host.sh(f"{v} docker info").status == 0, 90, f"{name} responds")
        host.run(f"chown 1500 {path}")
        for prefix in ("", _AS_CLIENT):
            result = host.sh(f"{variable} {prefix} weave launch")
            assert (result.status, result.stdout, result.stderr.count("\n")) == (1, "", 1), result
            assert f"{name} is not supported" in result.stderr
        assert host.run(f"{variable} docker images -q") == ""


@pytest.mark.plain_hosts
def test_a_pool_in_the_range_is_refused_and_the_fix_works(spare_host: LabHost) -> None:
    host = spare_host
    host.sh("docker network rm docker_gwbridge")  # an earlier test may have left it
    host.stop_engine()
    host.start_engine(
        "--bip=172.17.0.1/16",
        "--default-address-pool=base=10.32.0.0/16,size=24",
        "-Hunix:///var/run/docker.sock",
        "-Htcp://127.0.0.1:2375",
        "--tls=false",
    )
    host.run("docker images -q weave-cli | xargs -r docker rmi -f && docker image prune -f")
    host.run("chgrp 1500 /var/run/docker.sock")
    refusal = host.sh("weave launch")
    assert refusal.status == 1 and "default-address-pools" in refusal.stderr, refusal
    for client in (_AS_CLIENT, "DOCKER_HOST=tcp://127.0.0.1:2375"):
        result = host.sh(f"{client} weave launch")
        assert (result.status, result.stderr.splitlines()[:2]) == (1, refusal.stderr.splitlines()[:2])
    assert host.run("docker ps -aq; docker images -q weave-cli") == ""
    findings = json.loads(host.sh("weave doctor -o json").stdout)["data"]["findings"]
    (fix,) = (finding["mend"] for finding in findings if finding["code"] == "docker.pools")
    assert fix in refusal.stderr
    filters_bridges = host.run("sysctl -ne net.bridge.bridge-nf-call-iptables")
    host.run(f"{decided(fix)} && weave launch && docker run --rm --net=weave busybox true", timeout=180)
    # Otherwise the guests on the host's other bridges would be cut off.
    assert host.run("sysctl -ne net.bridge.bridge-nf-call-iptables") == filters_bridges


def test_a_macos_client_controls_a_remote_host(host: LabHost) -> None:
    weave = "DOCKER_HOST=tcp://127.0.0.1:2375 python -m tests.lab.programs.macos_client"
    with listening(host, "--tls=false", "-H", "tcp://127.0.0.1:2375"):
        host.run(f"{weave} setup")
        host.run(f"{weave} launch --password-file -", stdin="corr3ct-h0rse", timeout=180)
        assert "Encryption: enabled" in host.run(f"{weave} status")
        doctor = host.sh(f"{weave} doctor -o json")
        assert json.loads(doctor.stdout)["kind"] == "Findings", str(doctor)
        host.run(f"{weave} version")
        container = host.run(f"{weave} run --init busybox sleep 1d")
        assert container[:12] in host.run(f"{weave} ps")
        host.run(f"docker rm -f {container} && {weave} reset", timeout=180)
