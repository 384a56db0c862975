"""What status, doctor and the page say about a router with --only-networks."""

import json

import pytest

from tests.unit.router.assembled.hosts import ApiError, eventually, settle
from tests.unit.router.assembled.test_only_networks import launch_pair
from weave_cli.cli.doctor.checks.leftover_services import find_leftover_services
from weave_cli.diagnosis.host_states import list_hosts
from weave_cli.diagnosis.mesh import check_connections
from weave_cli.diagnosis.summary import reach_verdict

_JOIN = "'weave launch --join TOKEN --only-networks edge'"


async def test_all_advice_to_a_revoked_host_has_its_list(mesh):
    (server,) = await mesh.launch(1, is_encrypted=True)
    (home,) = mesh.add_hosts(1)
    await home.join(server, "--only-networks=edge")
    await eventually(lambda: home.reaches(server) and server.reaches(home))
    await settle()
    await server.call("POST", "/revoke", host=home.nickname)
    await eventually(lambda: any(_JOIN in str(host.fix) for host in list_hosts(home.report())))

    report = home.report()
    findings = check_connections(report["Router"], report["OnlyNetworks"])
    assert any(_JOIN in str(finding.fix) for finding in findings)
    assert any(_JOIN in problem for problem in reach_verdict(report, ()).problems)
    assert _JOIN in await home.call("GET", "/status")
    with pytest.raises(ApiError, match=_JOIN):
        await home.invite()


async def test_the_page_marks_the_networks_that_the_list_excludes(mesh):
    async def list_marked(host):
        networks = (await host.call("GET", "/overview"))["networks"]
        return {each["name"] for each in networks if "excluded here by --only-networks" in each["facts"]}

    server, home = await launch_pair(mesh)
    assert await list_marked(home) == {"weave", "office"}
    assert await list_marked(server) == set()


@pytest.mark.parametrize("is_client_limited", [True, False])
async def test_a_stopped_service_hides_nothing_from_a_client_on_a_limited_host(mesh, is_client_limited):
    server, home = await launch_pair(mesh)
    near, far = (home, server) if is_client_limited else (server, home)
    await near.run_container("app", network="edge", address="10.32.1.2", Project="shop", Service="app")
    await far.run_container("db", network="edge", address="10.32.1.3", Project="store", Service="db")
    services = [{"Project": "shop", "Service": "db", "Networks": ["key:name:edge"]}]
    await near.call("PUT", "/compose-services", services=json.dumps(services))
    await settle()
    for host in (server, home):
        limited = [
            row["name"] for row in await host.call("GET", "/inquiry/facts") if row["content"]["limited"]
        ]
        findings = list(find_leftover_services(host.report(), lambda _: [], limited))
        assert len(findings) == (0 if is_client_limited else 1)
