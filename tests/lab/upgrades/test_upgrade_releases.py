"""Upgrades from real earlier releases, and from another build of this version."""

import json
from pathlib import Path

import pytest

import weave_cli
from tests.lab.doctor.diagnosis import diagnose
from tests.lab.harness.systemd import boot_with_systemd
from tests.lab.helpers.checks import assert_refused, until, wait_for_ping
from tests.lab.helpers.operations import address, names, report, start, wait_for_connections, write_password
from tests.lab.helpers.other_builds import DIRECTORY, OTHER, install_release, install_release_environment
from tests.lab.helpers.queries import enter
from tests.lab.helpers.stored_config import CONFIG, read_effective
from tests.lab.launch.containers import DAEMONS, LIMIT_S, ON_SHOP, RUN, SLEEP, list_running, run
from tests.releases import RELEASES

_ALL = ["router", "plugin", "proxy"]
_LIST_IMAGES = "docker images -q --filter label=works.weave.content"


def _install_copy(host, directory=DIRECTORY):
    """The files keep their times, so that their bytecode stays valid."""
    package = Path(weave_cli.__file__).parent
    host.run(f"mkdir -p {directory} && rm -rf {directory}/weave_cli && cp -a {package} {directory}")


def _read_versions(host, weave="weave"):
    return json.loads(host.run(f"{weave} -o json version"))["data"]


def _list_names(host):
    return {(entry["Hostname"].partition(".")[0], entry["Address"]) for entry in names(host)}


def _wait_for_names(host, expected):
    until(lambda: expected <= _list_names(host), 60, f"{host.name} has the names {expected}")


def _check_echo(host):
    """Lines come back over the only TCP connection that container `client` ever opens."""

    def read():
        return host.sh(f"{enter(host, 'client')} cat /echoed").stdout

    before = read()
    until(lambda: len(read()) > len(before), 120, "lines come back over the connection")


def test_a_mesh_of_the_last_release_is_upgraded_host_by_host(spare_pair):
    server, home = spare_pair
    for host in spare_pair:
        install_release(host, RELEASES[-1])
    run(server, f"{OTHER} launch --encrypt && {OTHER} network create shop")
    run(home, f"{OTHER} launch --join {server.run(f'{OTHER} invite -q')} && {OTHER} network wait shop")
    server.run(f"{RUN} --name echo --net=shop busybox nc -l -p 5000 -e cat")
    addresses, added_names = _populate(home, address(server, "echo"))
    _check_echo(home)
    versions = _read_versions(home)
    assert versions["router"] != weave_cli.__version__ and versions["outdated"] == _ALL
    _check_rollback(home, server, added_names)

    for host, upgrade in ((home, "weave relaunch"), (server, "weave stop && weave launch --resume")):
        name = report(host)["Router"]["Name"]
        run(host, upgrade)
        wait_for_connections(host, 1, timeout=60)
        versions, router = _read_versions(host), report(host)["Router"]
        assert (versions["router"], versions["outdated"]) == (weave_cli.__version__, [])
        assert (router["Name"], router["Encryption"]) == (name, True)
        _wait_for_names(host, added_names)
        _check_echo(home)
    assert len(home.run(_LIST_IMAGES).split()) == 1

    new = start(home, "new", ON_SHOP)
    home.run("docker start resting && docker restart proxied")
    until(lambda: address(home, "proxied"), 60, "the proxy has attached the container")
    assert {name: address(home, name) for name in addresses} == addresses
    assert new not in ("", address(server, "echo"), *addresses.values())
    wait_for_ping(home, "new", "echo", timeout=60)
    wait_for_ping(server, "echo", addresses["resting"], timeout=60)
    wait_for_ping(home, "attached", addresses["proxied"], timeout=60)


def _check_rollback(host, peer, added_names):
    """The upgrade fails at the plugin, when the new router has already run on the stored data."""
    before = _read_versions(host), host.run("docker ps -q --filter label=works.weave"), read_effective(host)
    config = host.run(f"cat {CONFIG}/config.json")
    failed = host.sh("WEAVEPLUGIN_DOCKER_ARGS='-e PYTHONHOME=/missing' weave relaunch", timeout=LIMIT_S)
    assert failed.status == 1 and "The router was rolled back" in failed.stderr, failed
    after = _read_versions(host), host.run("docker ps -q --filter label=works.weave"), read_effective(host)
    assert (after, host.run(f"cat {CONFIG}/config.json")) == (before, config)
    wait_for_connections(host, 1, timeout=60)
    _wait_for_names(host, added_names)
    _check_echo(host)
    used = {address(host, "client"), address(peer, "echo")}
    assert start(host, "after", f"--net=shop $({OTHER} dns-args)") not in ("", *used)
    wait_for_ping(host, "after", "echo", timeout=60)


def _populate(host, echo_address):
    """Attach containers in each way. Returns their addresses, and the names that were added by hand."""
    sends = f"while echo alive; do sleep 0.5; done | nc {echo_address} 5000 >/echoed"
    host.run(f"{RUN} --name client --net=shop busybox sh -c '{sends}'")
    host.run(f"{RUN} --name resting --net=shop {SLEEP}")
    host.run(f"eval $({OTHER} env) && {RUN} --name proxied {SLEEP}")
    host.run(f"{RUN} --name attached {SLEEP} && {OTHER} attach attached")
    addresses = {name: address(host, name) for name in ("client", "resting", "proxied", "attached")}
    host.run(f"docker stop resting && {OTHER} dns-add attached -h alias.weave.local")
    exposed = host.run(f"{OTHER} expose -h gate.weave.local")
    return addresses, {("alias", addresses["attached"]), ("gate", exposed)}


@pytest.mark.night
def test_doctors_fix_restores_a_flag_that_an_earlier_router_leaves_wrong(spare_host):
    host = spare_host
    install_release(host, "0e1c3440")  # the last release that does not restore flags
    run(host, f"{OTHER} launch && {OTHER} network create shop")
    start(host, "web", "--net=shop")
    port = host.run("basename /sys/class/net/weavevx-*")
    host.run(f"ip link set {port} type bridge_slave isolated off")
    (finding,) = (row for row in diagnose(host) if row["code"] == "devices.flags")
    assert port in finding["seen"]
    run(host, finding["mend"])
    assert "isolated on" in host.run(f"ip -d link show {port}")
    assert not [row for row in diagnose(host) if row["code"].startswith("devices.")]


@pytest.mark.night
@pytest.mark.parametrize(
    ("commit", "is_stopped"),
    # tests/unit/formats has the stored data of the later releases.
    [(commit, commit in ("6a8932c", "ec73f0df")) for commit in RELEASES[: RELEASES.index("05063b79")]],
)
def test_hosts_of_earlier_releases_keep_their_options_and_data(spare_host, commit, is_stopped):
    """The configuration is that of the same launch by this version."""
    host = spare_host
    host.run("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=lab -keyout /etc/k.pem -out /etc/c.pem")
    variables = "WEAVE_MTU=1300 WEAVE_DOCKER_ARGS='-m 512m -e TOKEN=a -l team=ops -v /etc/hostname:/name:ro'"
    launch = (
        f"launch {write_password(host, 's3cret')} --mesh-network-name=foo --dns-domain corp.internal"
        " --no-discovery --rewrite-inspect --no-restart -H tcp://127.0.0.1:12375"
        " --tlsverify --tlscacert /etc/c.pem --tlscert /etc/c.pem --tlskey /etc/k.pem"
    )
    run(host, f"{variables} weave {launch}")
    expected = read_effective(host)
    run(host, "weave reset")
    install_release(host, commit)
    run(host, f"{variables} {OTHER} {launch}")
    kept, name = start(host, "kept", "--net=foo"), report(host)["Router"]["Name"]
    has_networks = commit != RELEASES[0]
    if has_networks:
        run(host, f"{OTHER} network create shop && {OTHER} dns-add 10.9.9.9 -h outside.corp.internal")
    if is_stopped:
        run(host, f"{OTHER} stop")

    stores_names = commit not in RELEASES[:3]
    if not (stores_names or is_stopped):
        assert_refused(host.sh("weave relaunch", timeout=LIMIT_S), "may not have stored the names")
    run(host, "weave relaunch" if stores_names else "weave relaunch --force")
    assert (read_effective(host), report(host)["Router"]["Name"]) == (expected, name)
    assert len(host.run(_LIST_IMAGES).split()) == 1
    assert ("shop" in host.run("weave network ls")) == has_networks
    _wait_for_names(host, {("kept", kept)})
    if stores_names and not is_stopped:
        _wait_for_names(host, {("outside", "10.9.9.9")})
    assert start(host, "new", "--net=foo") not in ("", kept)
    wait_for_ping(host, "new", kept, timeout=60)
    # Docker cannot move the interface of an early release out of its container.
    host.run("docker network disconnect foo kept && docker rm -f new")
    until(lambda: not address(host, "kept"), 60, "the interface is gone")
    until(lambda: "vethw" not in host.run("ip -br link"), 60, "no pair is left on the host")


@pytest.mark.night
def test_another_build_of_this_version_is_recognized(spare_host):
    host = spare_host
    run(host, "docker swarm init --advertise-addr $HOST1 && weave launch && weave launch-plugin --managed")
    assert _read_versions(host)["outdated"] == []
    old_image = host.run("docker inspect -f '{{.Image}}' weave")
    _install_copy(host)
    versions = _read_versions(host, OTHER)
    assert (versions["router"], versions["outdated"]) == (versions["script"], [*_ALL, "swarmPlugin"])
    assert host.sh(f"{OTHER} doctor").stdout.count("runs a different build") == 4

    # The image is built while the router runs, even without 'weave setup'.
    since = host.run("date +%s.%N")
    assert "'weave launch --resume' starts the installed build" in run(host, f"{OTHER} stop")
    events = "docker events --filter event=import --filter event=die --format '{{.Action}}'"
    assert host.run(f"{events} --since {since} --until $(date +%s.%N)").split()[:2] == ["import", "die"]
    host.run("docker start weave")
    until(lambda: list_running(host) == {*DAEMONS} and report(host)["Ready"], LIMIT_S, "the daemons resume")
    assert host.run("docker inspect -f '{{.Image}}' weave") == old_image

    launched = host.sh(f"{OTHER} stop-router && {OTHER} launch", timeout=120)
    assert launched.status == 0 and "than this command: plugin, proxy, swarm-plugin." in launched.stderr
    update = launched.stderr.partition("To update: ")[2]
    host.run(f'set -e; weave() {{ {OTHER} "$@"; }}; {update}', timeout=LIMIT_S)
    assert _read_versions(host, OTHER)["outdated"] == []


@pytest.mark.night
def test_services_are_upgraded_in_place_and_outlast_their_python(spare_host):
    """The files are replaced under the running services, as pipx and the Debian package do it."""
    host = spare_host
    boot_with_systemd(host)
    weave = install_release_environment(host, RELEASES[-1])
    run(host, f"{weave} launch --encrypt --nickname old && {weave} install-service")
    run(host, f"{weave} network create shop && {weave} dns-add 10.9.9.9 -h outside.weave.local")
    start(host, "kept", "--net=shop --restart=always")
    name = report(host)["Router"]["Name"]

    def check_host():
        # Before Docker 29, a boot with services may change the address; see docs/guides/reboots.md.
        kept = until(lambda: address(host, "kept"), LIMIT_S, "the container runs")
        status = report(host)
        assert (status["Version"], status["Router"]["Encryption"]) == (weave_cli.__version__, True)
        assert (status["Router"]["Name"], status["Router"]["NickName"]) == (name, "old")
        _wait_for_names(host, {("outside", "10.9.9.9"), ("kept", kept)})

    _install_copy(host, host.run(f"echo {DIRECTORY}/lib/python*/site-packages"))
    assert _read_versions(host, weave)["outdated"] == _ALL
    host.run("docker run --rm --net=shop busybox true")
    host.power_off()
    host.boot()  # the release's units start the new code
    check_host()
    assert _read_versions(host, weave)["outdated"] == ["proxy"]

    host.run(f"rm {DIRECTORY}/bin/python*")
    host.power_off()
    host.boot()
    run(host, "! weave status && weave relaunch")
    check_host()
