"""Plain values for a project `shop`, as the host `near` sees it."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.fakes.mesh_reports import mesh_report, name_of
from weave_cli.cli.place.change import Change
from weave_cli.cli.place.compose import list_services
from weave_cli.cli.place.data import map_mounts
from weave_cli.cli.place.declaration import Declaration
from weave_cli.cli.place.networks import list_networks
from weave_cli.cli.place.other_hosts import OtherHosts
from weave_cli.cli.place.override import Override
from weave_cli.cli.place.resolvers import HostResolver, Zone, plan_names
from weave_cli.router_api.placements import HostPlacements, PlacedService, Placement, format_host

NEAR, FAR, THIRD = map(name_of, (1, 2, 3))
NICKNAMES = {NEAR: "near", FAR: "far", THIRD: "third"}
HOST = HostResolver("172.17.0.1", "weave.local", ["192.0.2.53"], ["lan"], [], is_limited=False)
SHOP = Placement("shop", ("shop",))
WEB = PlacedService("web")
DB = PlacedService("db", data=("key",))
DB_OFF = DB._replace(is_here=False)


def placed(*services, **fields):
    return SHOP._replace(services=services, **fields)


def make_config(services, **sections):
    return {"name": "shop", "services": services, "jobs": {}, "networks": {}, "volumes": {}, **sections}


def make_record(origin=FAR, project="shop", service="db", networks=("shop",)):
    endpoints = [{"Network": network} for network in networks]
    return {"Origin": origin, "Project": project, "Service": service, "Endpoints": endpoints}


def make_report(hosts=None, absent=(), records=()):
    """hosts: the placement of each host that has one."""
    report = mesh_report(3, nicknames=dict(enumerate(NICKNAMES.values(), 1)))
    router = report["Router"]
    router["Peers"] = [peer for peer in router["Peers"] if peer["Name"] not in absent]
    router["Connections"] = [
        each for peer, each in zip((FAR, THIRD), router["Connections"], strict=True) if peer not in absent
    ]
    router["UnreachablePeers"] = [
        {"Name": peer, "NickName": NICKNAMES[peer], "Address": "", "Seconds": 600, "Refusal": ""}
        for peer in absent
    ]
    owner = {"Token": "10.32.0.0", "Size": 1000, "IsKnownPeer": False, "Version": 1}
    report["IPAM"]["Entries"] = [{**owner, "Peer": peer, "Nickname": NICKNAMES[peer]} for peer in absent]
    report["DNS"] = {"Containers": records}
    report["Placements"] = {
        peer: format_host(HostPlacements((each,))) for peer, each in (hosts or {}).items()
    }
    return report


def make_change(*, keys=None, declared=None, last=None, adopted=None, cut_offs=(), **mesh):
    """keys: the data of each service. declared: the hosts of those that do not run only on this one."""
    keys = keys or {"web": (), "db": DB.data}
    declaration = None
    if declared is not None:
        declaration = Declaration({name: frozenset(declared.get(name, [NEAR])) for name in keys}, {*declared})
    others = OtherHosts(make_report(**mesh), SHOP)
    return Change({name: {} for name in keys}, keys, declaration, last, adopted or {}, cut_offs, others)


def make_override(config, here, local=(), **fields):
    services = list_services(config)
    networks = [each for each in list_networks(config, config, {}, is_copy=False) if each.key not in local]
    zones = {network.key: Zone(network.name, is_own=True) for network in networks}
    away = services.keys() - here
    return Override(
        config=config,
        base=config,
        placement=placed(*(PlacedService(name, name in here) for name in services)),
        peer=NEAR,
        marker="-placed-on-near",
        is_in_swarm=False,
        networks=networks,
        local=local,
        lists={
            name: plan_names(name, services, away, zones, HOST, project=config["name"]) for name in services
        },
        with_data={name for name, mounts in map_mounts(config).items() if mounts},
    )._replace(**fields)


def write(files):
    for name, text in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_bytes(text.encode())


def git(*arguments):
    command = ["git", "-c", "user.name=Test", "-c", "user.email=test@example.test", *arguments]
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


def commit(files):
    write(files)
    git("add", "--force", "--", *files)
    git("commit", "--message=Add files")


def cases(names, table):
    """Parametrize a test with a table whose keys name the cases."""
    return pytest.mark.parametrize(names, table.values(), ids=table)
