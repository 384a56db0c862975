"""`weave dns-default enable` on a host with a filtering resolver in a container, and with macvlan."""

import json

import pytest

from tests.advice import decided
from tests.lab.dns.filtering_resolver import BLOCKED, start_filter
from tests.lab.dns.probes import list_findings
from tests.lab.harness.systemd import boot_with_systemd
from tests.lab.helpers.checks import until
from tests.lab.helpers.daemons import install_daemons
from tests.lab.helpers.lookups import look_up, wait_for_answer
from tests.lab.helpers.operations import report

pytestmark = pytest.mark.night

_RECORD = "/etc/docker/weave-dns-default.json"
#: Only the host's name server knows it.
_WWW = "192.0.2.9"


def test_containers_keep_their_resolver(spare_host):
    host = spare_host
    install_daemons(host)
    host.run("python -m tests.lab.programs.dns_client serve 127.0.0.53 >/run/dns 2>&1 & echo $!")
    host.run("echo nameserver 127.0.0.53 >/etc/resolv.conf")
    host.run("cat >/etc/docker/own.json", stdin=json.dumps({"dns": [host.ip]}))
    host.stop_engine()
    host.start_engine("--config-file=/etc/docker/own.json")
    host.run("docker network create apps")
    host.run("docker network create -d macvlan -o parent=eth0 --subnet 198.51.100.0/24 lan")
    start_filter(host, "--no-resolv")
    host.run("docker run -d --init --name camera --net=lan busybox sleep 1d")
    host.run("docker create --name stopped --net=lan busybox true")
    host.run(f"docker create --name configured --net=lan --dns={host.ip} busybox true")
    host.run("weave launch && weave network create --subnet 10.48.0.0/24 shop", timeout=300)

    notices = " ".join(json.loads(host.run("weave dns-default enable -o json"))["notices"])
    assert report(host)["DNS"]["Upstream"] == [host.ip]
    assert "cannot reach weaveDNS: camera, stopped." in notices
    assert f"forwards other names to {host.ip}, which" in notices
    host.stop_engine()
    host.start_engine("--config-file=/etc/docker/own.json")
    until(lambda: host.run("docker run --rm --net=shop busybox echo up"), 120, "weave is back")
    host.run("docker start filter camera")
    clients = {"outside": "--net=apps", "inside": "--net=shop", "direct": "--net=shop --dns=10.48.0.0"}
    for name, options in clients.items():
        host.run(f"docker run -d --init --name {name} {options} busybox sleep 1d")
        wait_for_answer(host, name, "ads.example.com", BLOCKED)
        assert not look_up(host, name, "www.example.com")
    host.run("docker stop filter")
    assert not look_up(host, "outside", "www.example.com")

    # The filter now forwards to Docker's default name server, which is weaveDNS.
    start_filter(host, "")
    for name in clients:
        wait_for_answer(host, name, "www.example.com", _WWW)
        assert look_up(host, name, "ads.example.com") == {BLOCKED}
    assert f"name server {host.ip} forwards to weaveDNS" in host.run("docker logs weave 2>&1")

    record = json.loads(host.run(f"cat {_RECORD}"))
    del record["upstream"]  # as 0.7.0 wrote it
    host.run(f"cat >{_RECORD}", stdin=json.dumps(record))
    wait_for_answer(host, "outside", "ads.example.com")
    findings = {finding["code"]: finding for finding in list_findings(host, "dns")}
    assert findings["dns.lan"]["seen"].endswith(": camera, stopped")
    assert findings["dns.lan"]["verdict"] == findings["dns.upstream"]["verdict"] == "note"
    assert "restart" not in host.run(f"{decided(findings['dns.upstream']['mend'])} 2>&1")
    assert look_up(host, "outside", "ads.example.com") == {BLOCKED}
    assert not list_findings(host, "dns.upstream")

    host.run("weave dns-default disable")
    until(lambda: report(host)["DNS"]["Upstream"] == ["127.0.0.53"], 30, "the host's servers are used again")


def test_router_as_a_service_reads_the_record(spare_host):
    home = spare_host
    boot_with_systemd(home)
    home.run("weave launch && weave install-service", timeout=300)
    file = json.loads(home.run("weave dns-default -o json"))["data"]["file"]
    settings = json.loads(home.sh(f"cat {file}").stdout or "{}")
    home.run(f"cat >{file}", stdin=json.dumps({**settings, "dns": [home.ip]}))
    assert "gets no response" in home.run("weave dns-default enable -o json")
    assert report(home)["DNS"]["Upstream"] == [home.ip]
