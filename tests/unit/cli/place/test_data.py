"""What counts as data, and the placements that could separate a service from it."""

import os
from types import SimpleNamespace

import pytest

from tests.unit.cli.place.helpers import (
    DB,
    DB_OFF,
    FAR,
    NEAR,
    WEB,
    cases,
    commit,
    git,
    make_change,
    make_config,
    make_record,
    placed,
    write,
)
from weave_cli.cli.place.data import ProjectData, map_mounts
from weave_cli.cli.place.data_risks import DataRisks
from weave_cli.cli.place.git import Git
from weave_cli.router_api.discovery import SERVICE_LABEL
from weave_cli.router_api.placements import CutOff

pytestmark = pytest.mark.usefixtures("directory")


@pytest.fixture(autouse=True)
def docker(monkeypatch):
    """The volumes and images of this host, by name."""
    objects = {}
    for function in ("inspect_volume", "inspect_image"):
        monkeypatch.setattr(f"weave_cli.cli.place.data.{function}", lambda _, name: objects.get(name))
    return objects


def mounting(*entries):
    """Return a service with volumes in Compose's short syntax, without targets."""
    volumes = []
    for source, _, mode in (entry.partition(":") for entry in entries):
        kind, path = ("bind", os.path.abspath(source)) if source[0] in "./" else ("volume", source)
        volumes.append({"type": kind, "source": path, "target": "/data", "read_only": mode == "ro"})
    return {"volumes": volumes}


def read_data(services, directory="."):
    project = SimpleNamespace(
        name="shop",
        directory=os.path.realpath(directory),
        config=make_config(services),
        services=services,
        git=Git(),
        list_own_files=lambda: {os.path.abspath("compose.override.yaml")},
    )
    return ProjectData(project, None)


@pytest.mark.parametrize(
    ("path", "is_data"),
    [
        *((path, False) for path in ("/", "/proc", "/sys/fs", "/dev", "/etc", "/var/run/docker.sock")),
        *((path, False) for path in ("/lib/modules", "/var/log", "/var/lib/docker", __file__, "files:ro")),
        *((path, True) for path in ("/etc/shop", "/var/lib/shop", "/run/media/disk", "/process", "files")),
    ],
    ids=lambda value: "file" if value == __file__ else None,
)
def test_system_paths_files_and_read_only_mounts_are_no_data(path, is_data):
    assert bool(map_mounts(make_config({"db": mounting(path)}))["db"]) == is_data


@cases(
    ("tracked", "written", "content"),
    {
        "missing": ([], [], "empty"),
        "placeholders": (["d/.gitkeep", "d/.gitignore", "d/a/README.md"], [], "empty"),
        "unchanged": (["d/.gitkeep", "d/a/é b.conf"], [], "settings"),
        "modified": (["d/a.conf"], ["d/a.conf"], "data"),
        "a new file": (["d/a.conf"], ["d/a/rows"], "data"),
        "beside a placeholder": (["d/.gitkeep"], ["d/rows"], "data"),
        "changes elsewhere": (["d/a.conf", "d2/a.conf"], ["d2/a.conf"], "settings"),
    },
)
def test_unchanged_files_from_git_are_no_data(repository, tracked, written, content):
    commit(dict.fromkeys(["compose.yaml", *tracked], "rows\n"))
    write(dict.fromkeys(written, "changed\n"))
    data, source = read_data({"db": mounting("./d")}), str(repository / "d")
    assert (data.is_settings(source), data.has_data(source)) == (content == "settings", content == "data")
    assert bool(data.keys["db"]) == (content != "settings")


def test_the_checkout_itself_is_no_data(repository):
    commit({"compose.yaml": ""})
    write({"compose.override.yaml": "placed"})
    assert read_data({}).is_settings(str(repository))


def test_unchanged_files_of_a_submodule_are_no_data(repository):
    commit({"a.conf": ""})
    git("-c", "protocol.file.allow=always", "submodule", "add", str(repository), "conf")
    commit({"compose.yaml": ""})
    assert not read_data({}).has_data(str(repository / "conf"))


def test_env_files_and_mount_targets_among_settings_are_no_data(repository):
    commit({"conf/a.conf": "a"})
    write({"conf/app.env": "A=1", "conf/target.json": ""})
    assert read_data({}).is_settings(str(repository / "conf"))


def test_without_git_every_file_is_data(directory):
    write({"d/a.conf": ""})
    (directory / "empty").mkdir()
    assert [read_data({}).has_data(str(directory / name)) for name in ("d", "empty")] == [True, False]


def test_a_volume_is_data_unless_it_is_known_to_be_empty(directory, docker):
    local = {"Driver": "local", "Mountpoint": str(directory)}
    docker.update(shop_empty=local, shop_nfs={**local, "Options": {"type": "nfs"}})
    docker.update(shop_hidden={**local, "Mountpoint": str(directory / "missing")})
    assert [*filter(read_data({}).has_data, ("missing", "empty", "nfs", "hidden"))] == ["nfs", "hidden"]


def test_a_directory_has_the_same_key_wherever_the_project_is():
    one, two = (read_data({"db": mounting(f"./{top}/d")}, top).keys for top in ("one", "two"))
    assert one == two != read_data({"db": mounting("d")}).keys


@pytest.mark.parametrize(
    ("service", "has_data"),
    [
        ({"volumes": [{"type": "volume", "target": "/rows"}]}, True),
        ({"image": "sql"}, True),
        ({"image": "sql", "tmpfs": ["/rows:size=1m"]}, False),
        ({"image": "missing"}, False),
    ],
)
def test_an_anonymous_volume_is_data(docker, service, has_data):
    docker["sql"] = {"Config": {"Volumes": {"/rows/": {}}}}
    assert bool(read_data({"db": service}).keys["db"]) == has_data


def make_risks(web=(), db=("./db",), rows=(), **case):
    data = read_data({"web": mounting(*web), "db": mounting(*db)})
    return DataRisks(make_change(**{"keys": data.keys, **case}), data, rows)


def check(risks, expected):
    assert len(risks) == bool(expected)
    assert expected in "".join(risks)


_ROW = {"Labels": {SERVICE_LABEL: "db"}, "State": "exited", "Mounts": [{"Type": "volume", "RW": True}]}
_ON_FAR = {"hosts": {FAR: placed(DB)}}
_ON_FAR_RISK = "db would be turned on, but it has data, and is on far"


@cases(
    ("case", "risk"),
    {
        "an empty directory": ({}, ""),
        "a directory with data": ({"db": ["./full"]}, "db would be turned off, but its data is in /"),
        "a container with data": ({"rows": [_ROW]}, "its container on this host has data"),
        "a container that never ran": ({"rows": [{**_ROW, "State": "created"}]}, ""),
        "off already": ({"db": ["./full"], "rows": [_ROW], "last": placed(DB_OFF)}, ""),
        "off in an older override": ({"db": ["./full"], "adopted": {"db": False}}, ""),
        "a shared volume": ({"web": ["files"], "db": ["files:ro"]}, "web shares volume files with db"),
        "a volume that both only read": ({"web": ["files:ro"], "db": ["files:ro"]}, ""),
        "an inner directory": ({"web": ["./d"], "db": ["./d/dl"]}, "/d/dl with db"),
        "an outer directory": ({"web": ["./d/dl:ro"], "db": ["./d"]}, "/d/dl with db"),
        "a similar name": ({"web": ["./d"], "db": ["./d2"]}, ""),
        "two inner directories": ({"web": ["./d/a"], "db": ["./d/b"]}, ""),
        "a shared system path": ({"web": ["/proc"], "db": ["/proc"]}, ""),
        "shared since an update": ({"web": ["f"], "db": ["f"], "last": placed(WEB, DB_OFF)}, "web shares"),
    },
)
def test_turning_a_service_off(case, risk):
    write({"full/rows": ""})
    check(make_risks(**case).list_risks({"web"}), risk)


def test_an_accepted_separation_needs_no_force_again():
    shared = {"web": ["files"], "db": ["files"]}
    keys = read_data({"db": mounting("files")}).keys["db"]
    last = placed(WEB._replace(data=keys), DB_OFF._replace(data=keys))
    assert make_risks(**shared, last=last).list_risks({"web"}) == []


def test_services_that_share_only_settings_can_be_separated(repository):
    commit({"conf/a.conf": ""})
    assert make_risks(web=["./conf"], db=["./conf"]).list_risks({"web"}) == []


@cases(
    ("case", "risk"),
    {
        "the first placement": ({}, ""),
        "placed on another host": (_ON_FAR, _ON_FAR_RISK),
        "a container on another host": ({"records": [make_record()]}, _ON_FAR_RISK),
        "moved in the declaration": ({**_ON_FAR, "declared": {}}, _ON_FAR_RISK),
        "cut off here": (
            {**_ON_FAR, "last": placed(DB), "cut_offs": [CutOff("t", "shop", "db", FAR, ())]},
            _ON_FAR_RISK,
        ),
        "renamed": ({"keys": {"db": DB.data}, "hosts": {FAR: placed(DB._replace(name="sql"))}}, _ON_FAR_RISK),
        "renamed, and a new service has its old name": (
            {"keys": {"db": DB.data, "web": ("new",)}, "hosts": {FAR: placed(DB._replace(name="web"))}},
            _ON_FAR_RISK,
        ),
        "its image with a volume is not pulled yet": ({**_ON_FAR, "db": []}, _ON_FAR_RISK),
        "no data": ({"db": [], "hosts": {FAR: placed(DB._replace(data=()))}}, ""),
        "replicas that already run": ({**_ON_FAR, "adopted": {"db": True}}, ""),
        "declared replicas": ({**_ON_FAR, "declared": {"db": [NEAR, FAR]}}, ""),
        "an absent host": ({"absent": [FAR]}, "may be on an absent host: far"),
        "an absent replica": ({"absent": [FAR], "declared": {"db": [NEAR, FAR]}}, ""),
        "an absent host, and no change": ({"absent": [FAR], "last": placed(DB)}, ""),
        "an absent host, and a new service": ({"absent": [FAR], "declared": {}, "last": placed(WEB)}, ""),
    },
)
def test_turning_a_service_on(case, risk):
    check(make_risks(**case).list_risks({"db"}), risk)


def test_a_writable_directory_from_git_may_have_data_on_the_services_old_host(repository):
    commit({"db/a.conf": "a"})
    data = read_data({"db": mounting("./db")})
    change = make_change(keys=data.keys, hosts={FAR: placed(DB._replace(data=()))})._replace(mounting={"db"})
    check(DataRisks(change, data, ()).list_risks({"db"}), "if it never does, add :ro")


def test_replicas_with_data_must_name_their_hosts_themselves():
    data = read_data({"db": mounting("rows")})
    change = make_change(keys=data.keys, declared={"db": [NEAR, FAR]})
    change = change._replace(declaration=change.declaration._replace(explicit=set()))
    check(DataRisks(change, data, ()).list_risks({"db"}), "separate data on each of far, near")


@cases(
    ("case", "has_containers", "risk"),
    {
        "the last host": ({"db": ["./full"], "last": placed(WEB, DB)}, True, ""),
        "a host without data that is down": ({**_ON_FAR, "last": placed(WEB, DB_OFF)}, False, ""),
        "containers that use another host": (
            {**_ON_FAR, "last": placed(WEB, DB_OFF)},
            True,
            "no longer reach",
        ),
        "data that another host uses": (
            {"db": ["./full"], "last": placed(DB), "hosts": {FAR: placed(WEB)}},
            False,
            "db has its data here",
        ),
        "an absent host": ({"last": placed(WEB, DB_OFF), "absent": [FAR]}, True, "on an absent host"),
    },
)
def test_undoing(case, has_containers, risk):
    write({"full/rows": ""})
    check(list(make_risks(**case).list_undo_risks(has_containers=has_containers)), risk)
