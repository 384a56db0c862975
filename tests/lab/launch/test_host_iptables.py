"""Hosts whose iptables is older than the image's, is in an unusual place, or loads rules at boot."""

import subprocess

import pytest

from tests.lab.doctor.diagnosis import diagnose, find_fix
from tests.lab.harness import debian
from tests.lab.helpers.checks import until
from tests.lab.helpers.remote_docker import listening
from weave_cli.base.constants import image_name

pytestmark = pytest.mark.night

_DROPS_ALL_UDP = "-A WEAVE-INPUT -p udp -j DROP"


def use_old_iptables(host):
    host.run(
        "cd /var/lib/old; for path in usr/sbin/xtables-*-multi usr/lib/*/xtables usr/lib/*/libxtables.so.12;"
        " do mount --bind $path /$path || exit; done"
    )


def test_launch_warns_if_the_hosts_iptables_cannot_save_the_rules(spare_host, lab, tmp_path):
    server, laptop = spare_host, lab.host(2)
    root = tmp_path / "root"
    debian.unpack(("iptables/bullseye", "libxtables12/bullseye"), "bullseye", root, tmp_path / "apt")
    subprocess.run(["cp", "-a", root, server.outside("/var/lib/old")], check=True)
    server.at_boot = use_old_iptables
    use_old_iptables(server)
    remote = "DOCKER_HOST=tcp://$HOST1:2375 weave"
    with listening(server, "--tls=false", "-H", "tcp://0.0.0.0:2375"):
        output = laptop.run(f"{remote} launch --encrypt 2>&1", timeout=300)
        assert _DROPS_ALL_UDP in server.run("iptables-save")
        assert "iptables-save 1.8.7 omits the ports" in output
        assert "firewall.save" in laptop.sh(f"{remote} doctor -o json", timeout=240).stdout

        assert "iptables-save | grep -av WEAVE" in output
        server.run("iptables-save | grep -av WEAVE | unshare --net iptables-restore")

        # `env` bypasses the fork server, which has seen the newer iptables.
        assert "iptables-save" not in server.run("env weave relaunch 2>&1", timeout=300)
        assert _DROPS_ALL_UDP not in server.run("iptables-save")

    server.power_off()
    server.boot()
    until(lambda: "WEAVE-NOTRACK" in server.run("iptables-save"), 120, "the raw table is saved as well")
    saved = server.run("iptables-save")
    assert "v1.8.7" in saved and "incompatible" not in saved
    assert _DROPS_ALL_UDP not in saved and "--dport 6783" in saved


def test_the_image_gets_an_iptables_that_is_only_on_the_path(spare_host):
    server = spare_host
    script = """set -e
    mkdir /tmp/programs
    cp -a /usr/sbin/ip*tables-nft* /usr/sbin/xtables-nft-multi /tmp/programs
    ln -s xtables-nft-multi /tmp/programs/iptables
    mkdir /var/lib/tools; mv /tmp/programs /var/lib/tools/sbin
    mount -t tmpfs tmpfs /usr/sbin
    PATH=$PATH:/var/lib/tools/sbin weave launch
    """
    server.run("unshare --mount sh", stdin=script, timeout=300)
    assert "--dport 6783" in server.run("iptables -S WEAVE-MESH-PORTS")
    assert "nf_tables" in server.run(f"docker run --rm --net=none {image_name()} iptables --version")


def test_the_fix_for_a_final_reject_says_that_it_ends_with_a_reboot(spare_host):
    server = spare_host
    server.run("iptables -A INPUT -i lo -j ACCEPT; iptables -A INPUT -j REJECT")
    server.run("weave launch-router --encrypt", timeout=180)
    assert "lasts until a reboot" in find_fix(server, "blocks")
    for finding in diagnose(server):
        if finding["code"].startswith("firewall."):
            server.run(finding["mend"])
    assert not [finding for finding in diagnose(server) if "blocks" in finding["seen"]]
