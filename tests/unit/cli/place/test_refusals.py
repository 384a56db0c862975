"""What `weave place` gives a service, and what it refuses. tests/lab/compose runs it with Compose."""

import os
from subprocess import CompletedProcess
from types import SimpleNamespace

import pytest

from weave_cli.base.errors import UsageError
from weave_cli.base.interrupts import FINISHED, INCOMPLETE, Interrupted
from weave_cli.cli import root
from weave_cli.cli.place import actions
from weave_cli.cli.place.data_risks import DataRisks
from weave_cli.cli.place.networks import Network, check_networks
from weave_cli.cli.place.project import Project
from weave_cli.cli.place.resolvers import HostResolver, Zone, plan_names
from weave_cli.cli.place.yaml_edits import Document
from weave_cli.net.network_definition import Definition

_HOST = HostResolver("172.17.0.1", "weave.local", ["192.0.2.53"], ["lan"], [], is_limited=False)
_ZONES = {
    "default": Zone("shop", is_own=True, server="10.48.0.0"),
    "edge": Zone("edge", is_own=False),
    "a": Zone("shop-a", is_own=True, server="10.48.1.0", is_internal=True),
    "b": Zone("shop-b", is_own=True, server="10.48.2.0", is_internal=True),
}
_SUBNET = {"ipam": {"config": [{"subnet": "172.20.0.0/24"}]}}
_VOLUME = {"type": "volume", "source": "files"}


def plan(host=_HOST, away=("db",), **web):
    services = {
        "web": {"networks": ["default", "edge"], **web},
        "db": {"networks": ["b"]},
        "mq": {"networks": ["a"]},
    }
    return plan_names("web", services, away, _ZONES, host)


def test_a_service_gets_weave_dns_with_a_fallback_and_searches_only_its_own_networks():
    assert plan() == {"dns": ["172.17.0.1", "192.0.2.53"], "dns_search": ["shop.weave.local", "lan"]}
    assert plan(**plan()) == plan()
    assert plan(_HOST._replace(is_limited=True))["dns_opt"] == ["ndots:1"]
    assert plan(networks=["local"]) == {}


def test_a_services_own_name_server_is_bypassed_only_on_request():
    assert "dns" not in plan(dns=["192.0.2.9"])
    assert "dns" not in plan(dns=["10.48.0.0"], depends_on={"db": {}})
    with pytest.raises(UsageError, match="its own dns"):
        plan(dns=["192.0.2.9"], depends_on={"db": {}})
    assert plan(dns=["192.0.2.9", "172.17.0.1"], depends_on={"db": {}})["dns"] == ["172.17.0.1", "192.0.2.9"]


def test_of_two_internal_networks_the_one_with_the_remote_services_answers():
    assert plan(networks=["a", "b"])["dns"] == ["10.48.2.0"]
    with pytest.raises(UsageError, match="internal networks"):
        plan(networks=["a", "b"], away=("db", "mq"))


def check(config, definition=None, local=(), name="shop"):
    shared = (
        {name: Definition(version=1, subnet="10.48.0.0/24", **definition)} if definition is not None else {}
    )
    check_networks([Network("default", name, {"name": "shop_default", **config})], shared, local, ())


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        (({"driver": "macvlan"},), "driver macvlan"),
        (({"driver_opts": {"com.docker.network.bridge.name": "br0"}},), "bridge.name"),
        (({"ipam": {"config": [{"subnet": "172.20.0.0/24", "gateway": "172.20.0.1"}]}},), "gateway"),
        (({"internal": True}, {}), "internal"),
        (({"internal": True, "external": True, "name": "shop"}, {}), "internal"),
        (({}, {"is_internal": True}), "internal"),
        (({"enable_ipv6": True}, {}), "IPv6"),
        ((_SUBNET, {}), "subnet"),
        (({}, None, [{"Name": "shop"}]), "local network shop"),
        (
            (_SUBNET, None, [{"Name": "old", "IPAM": {"Config": [{"Subnet": "172.20.0.0/16"}]}}]),
            "network old",
        ),
        (({}, None, (), "weave"), "cannot be named"),
    ],
)
def test_a_network_is_refused_rather_than_changed(arguments, reason):
    with pytest.raises(UsageError, match=reason):
        check(*arguments)


def list_risks(mocker, web=(), rows=(), records=(), cron=None, known=None):
    mocker.patch("weave_cli.cli.place.data_risks.list_container_rows", return_value=rows)
    mocker.patch("weave_cli.cli.place.data_risks.inspect_image", return_value=None)
    mocker.patch("weave_cli.cli.place.data_risks.list_hosts", return_value=[])
    services = {
        "web": {"volumes": web, "networks": ["default"]},
        "cron": {"volumes": web if cron is None else cron},
    }
    project = SimpleNamespace(
        name="shop",
        known=known,
        services=services,
        config={"networks": {"proxy": {"name": "proxy"}}},
        file=SimpleNamespace(path="/shop/compose.yaml"),
        override=SimpleNamespace(path="/shop/compose.override.yaml", document=Document("")),
    )
    report = {"Router": {"Name": "near", "Peers": []}, "DNS": {"Containers": records}}
    networks = [Network("default", "shop", {"name": "shop_default"})]
    return DataRisks(project, networks, mocker.Mock(), report).list_risks({"web"})


def make_row(project, files="", network="other"):
    labels = {"project": project, "service": "web", "project.config_files": files}
    return {
        "Names": [f"/{project}-web-1"],
        "Labels": {f"com.docker.compose.{key}": value for key, value in labels.items()},
        "NetworkSettings": {"Networks": {network: {}}},
    }


_BLOG = {"Origin": "far", "Project": "blog", "Service": "db", "Endpoints": [{"Network": "shop"}]}
_WEB = {**_BLOG, "Project": "shop", "Service": "web"}
_PLACED = {"web": [_VOLUME], "cron": [], "known": ["web", "cron"], "records": [_WEB]}


@pytest.mark.parametrize(
    ("case", "risk"),
    [
        ({"web": [_VOLUME]}, "web shares files with cron"),
        ({"rows": [make_row("old", "/shop/compose.yaml")]}, "COMPOSE_PROJECT_NAME=old"),
        ({"rows": [make_row("shop", f"/shop/compose.yaml,{__file__}")]}, "only with -f"),
        ({"rows": [make_row("proxy", network="shop_default")]}, "proxy-web-1 would stay behind"),
        ({"records": [_BLOG]}, "in use by project blog"),
        (_PLACED, "has data and a container on far"),  # the override was copied from there
        ({"cron": [{"type": "bind", "source": os.path.dirname(__file__)}]}, "cron would be turned off"),
        ({"records": [{**_WEB, "Endpoints": [{"Network": "backend"}]}]}, "web is on network backend"),
    ],
)
def test_a_risk_to_data_is_named(mocker, case, risk):
    (found,) = list_risks(mocker, **case)
    assert risk in found


@pytest.mark.parametrize(
    "case",
    [
        {"web": [{**_VOLUME, "read_only": True}]},
        {"web": [{"type": "bind", "source": __file__}]},
        {"rows": [make_row("blog", "/blog/compose.yaml"), make_row("shop", "/shop/compose.yaml")]},
        {"records": [{**_BLOG, "Project": "shop"}]},
        {**_PLACED, "rows": [make_row("shop", network="shop")]},  # replicas that already run
        {"cron": [{"type": "bind", "source": f"{__file__}.absent"}]},
        {"records": [{**_WEB, "Endpoints": [{"Network": "proxy"}]}]},
        {"records": [{**_WEB, "Endpoints": [{"Network": "shop"}, {"Network": "edge"}]}]},
    ],
)
def test_what_is_no_risk_to_data(mocker, case):
    assert list_risks(mocker, **case) == []


def test_an_empty_directory_is_no_data(mocker, tmp_path):
    assert list_risks(mocker, cron=[{"type": "bind", "source": str(tmp_path)}]) == []


def test_an_interruption_after_a_network_is_not_called_complete(mocker):
    mocker.patch.object(actions, "_open", return_value=(None, mocker.MagicMock(), {}))
    mocker.patch.object(actions, "list_networks", return_value=[Network("default", "shop", {})])
    for name in ("open_docker", "_read_shared", "list_network_rows", "check_networks", "read_resolver"):
        mocker.patch.object(actions, name)
    for name in ("DataRisks", "Placement", "_read_result", "get_output"):
        mocker.patch.object(actions, name)
    mocker.patch.object(actions, "provide", side_effect=Interrupted(2, FINISHED))
    with pytest.raises(Interrupted) as caught:
        actions.place(set(), force=True, guard=False, dry_run=False)
    assert caught.value.outcome == INCOMPLETE


@pytest.fixture
def directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "compose.yaml").write_text("services: {}\n")
    return tmp_path


def test_a_remote_docker_is_refused(directory, monkeypatch, capsys):
    monkeypatch.setenv("DOCKER_HOST", "ssh://host.test")
    assert root.run(["place", "web"]) == 1
    assert "remote Docker" in capsys.readouterr().err


def test_compose_1_is_refused(directory, mocker, capsys):
    mocker.patch("weave_cli.cli.place.compose.run_program", return_value=CompletedProcess([], 125, "", ""))
    assert root.run(["place", "web"]) == 1
    assert "1.29" in capsys.readouterr().err


def test_compose_file_is_refused(directory):
    (directory / ".env").write_text("A=1\nexport COMPOSE_FILE=compose.yaml\n")
    with pytest.raises(UsageError, match="COMPOSE_FILE"):
        Project()


def test_both_files_are_restored_if_the_last_check_fails(directory, mocker):
    mocker.patch(
        "weave_cli.cli.place.project.read_config",
        return_value={"name": "shop", "services": {}, "networks": {}},
    )
    (directory / ".env").write_text("# COMPOSE_FILE=compose.yaml\n")
    project = Project()
    with pytest.raises(UsageError):
        project.write(
            {project.override: "a: 1", project.file: "b: 2"}, mocker.Mock(side_effect=UsageError(""))
        )
    assert sorted(path.name for path in directory.iterdir()) == [".env", "compose.yaml"]
    assert (directory / "compose.yaml").read_text() == "services: {}\n"
