"""Runs each scenario on a bridge and on a network from `weave network create`, and compares the output.

They must agree, or docs/reference/bridge-differences.md must list the difference with a remedy that works.
"""

from pathlib import Path

import pytest

from tests.lab.bridge import scenarios
from tests.lab.bridge.engine_config import configure
from tests.lab.bridge.projects import PROJECTS, TRAEFIK
from tests.lab.compose import compose_plugin, shop_images
from tests.lab.harness import conda_forge
from tests.lab.harness.engines import VERSIONS
from tests.lab.helpers.daemons import install_daemons
from tests.lab.helpers.operations import report, write_password
from tests.lab.programs.recreate import RECREATE
from weave_cli.base.settings import is_older

pytestmark = pytest.mark.timeout(1800)

_DIRECTORY = Path(__file__).parent
_PAGE = _DIRECTORY.parents[2] / "docs/reference/bridge-differences.md"
_KINDS = {
    "bridge": "NET=plain OTHER=plain2 CREATE='docker network create' REMOVE='docker network rm'",
    "weave": "NET=shop OTHER=shop2 CREATE='weave network create' REMOVE='weave network rm'",
}
#: Another machine, on a second link of the host.
_ADD_OUTSIDE = f"""set -e
touch /run/outside; unshare --net=/run/outside true
ip link add lan type veth peer name eth0 netns /run/outside
ip address add 198.18.0.1/24 dev lan; ip address add {scenarios.SECOND_ADDRESS}/24 dev lan; ip link set lan up
nsenter --net=/run/outside ip -batch - <<END
link set lo up
link set eth0 up
address add 198.18.0.2/24 dev eth0
route add $HOST1 via 198.18.0.1
END
"""
_REMOVE_OUTSIDE = "ip link delete lan; umount /run/outside; rm /run/outside"
_SET_UP = """
# A bridge accepts fixed addresses only in a subnet that the user chose.
$CREATE $([ $NET = plain ] && echo --subnet 172.30.0.0/24) $NET && $CREATE $OTHER
run() { docker run --init --net="$NET" "$@"; }
serve web --network-alias www -p 8080:80 && idle client
"""


def run(host, kind, script):
    """Return the script's output, with single spaces between words, and its error output."""
    compose = "docker-compose" if host.engine.version == VERSIONS[0] else "docker compose"
    variables = f"{_KINDS[kind]} OUTSIDE=198.18.0.2 DATAGRAMS={_DIRECTORY}/datagrams.py COMPOSE='{compose}'"
    result = host.sh(f"{variables} RECREATE='{RECREATE}'\n. {_DIRECTORY}/prelude.sh\n{script}", timeout=300)
    return " ".join(result.stdout.split()), result.stderr


def list_mismatches(host, second_host, kind, name, scenario):
    is_resolved = scenario.differs_before and not is_older(host.engine.version, scenario.differs_before)
    if kind == "weave" and scenario.difference and not is_resolved:
        checks = {scenario.script: scenario.on_weave, scenario.remedy: scenario.output}
    else:
        checks = {scenario.script: scenario.output}
    for script, expected in checks.items():
        if scenario.elsewhere:
            run(second_host, kind, f"trap - EXIT; {scenario.elsewhere}")
        output, errors = run(host, kind, script)
        if scenario.elsewhere:
            run(second_host, kind, "finish")
        if output != expected:
            yield f"{name}, on {kind}: {output!r} instead of {expected!r}\n{script}\n{errors}"


def compare(host, table, *, launch="weave launch", second_host=None):
    """launch: runs once the bridge has had its turn."""
    table = {name: row for name, row in table.items() if not is_older(host.engine.version, row.since)}
    mismatches = []
    host.run(_ADD_OUTSIDE)
    try:
        for kind in _KINDS:
            if kind == "weave":
                host.run(launch, timeout=200)
            _, errors = run(host, kind, _SET_UP)
            assert host.sh("docker exec client true").status == 0, errors
            for name, scenario in table.items():
                mismatches += list_mismatches(
                    host, second_host if kind == "weave" else host, kind, name, scenario
                )
            host.run("docker rm -f web client")
    finally:
        host.run(_REMOVE_OUTSIDE)
    assert not mismatches, "\n".join(mismatches)


def test_the_documented_table_lists_exactly_the_differences():
    table = _PAGE.read_text().partition("| -- | -- | -- |\n")[2].partition("\n\n")[0]
    rows = [line.strip("| ").split(" | ") for line in table.splitlines()]
    tested = {**scenarios.DIFFERENCES, **scenarios.TOOLS, **scenarios.CONFIGURED, **PROJECTS}.values()
    assert {case for case, _, remedy in rows if remedy} == {row.difference for row in tested} - {""}


@pytest.mark.smoke
@pytest.mark.full
def test_basics(launched_host):
    compare(launched_host, scenarios.BASICS, launch="true")


@pytest.mark.night
def test_ordinary_use(host):
    compose_plugin.install(host)
    compare(host, scenarios.ORDINARY)


@pytest.mark.night
def test_differences_and_their_remedies(host):
    compare(host, scenarios.DIFFERENCES)


@pytest.mark.night
def test_existing_projects_and_the_guides_recipes(two_hosts):
    host, second_host = two_hosts
    conda_forge.prepare("traefik=3", TRAEFIK)
    try:
        compose_plugin.install(host)
        install_daemons(host)
        shop_images.load(host, "nginx", "alpine/socat")
        second_host.run("weave launch", timeout=200)
        compare(host, PROJECTS, launch="weave launch --wait $HOST2", second_host=second_host)
    finally:
        host.replace()


@pytest.mark.night
def test_tools(host):
    compare(host, scenarios.TOOLS, launch=f"weave launch {write_password(host, 'corr3ct-h0rse')}")
    assert report(host)["Router"]["Encryption"]


@pytest.mark.night
def test_configured_engine(lab, spare_host):
    lab.set_mtu(spare_host, 1450)
    configure(spare_host, scenarios.CONFIGURED_ENGINE)
    compare(spare_host, scenarios.CONFIGURED)
