"""Doctor sees the names that a container sees, whatever the container has made of its files."""

import os

import pytest

from weave_cli.cli.doctor.container_files import read_resolv_conf, select_in_hosts_file

_DETAILS = {"Config": {"Hostname": "app"}, "HostConfig": {"ExtraHosts": ["Added:192.0.2.1"]}}
_ENTRY = "192.0.2.7 db\n"


@pytest.fixture
def hosts(tmp_path):
    (tmp_path / "root/etc").mkdir(parents=True)
    return tmp_path / "root/etc/hosts"


def select(hosts):
    return select_in_hosts_file(_DETAILS, {"db", "app", "added"}, str(hosts.parents[1]))


@pytest.mark.parametrize(
    ("data", "is_listed"),
    [
        (b"192.0.2.7 db", True),
        (b"127.0.0.1 localhost\r\n192.0.2.7\tdb.lan DB\r\n", True),
        (b"# caf\xe9\n\n 2001:db8::7 db# ours\n", True),
        (b"\xef\xbb\xbf# ours\n192.0.2.7 db\n", True),
        (b"", False),
        (b"#192.0.2.7 db\n192.0.2.8 other # db\n", False),
        (b"192.0.2.7 db.lan db2 mydb\n", False),
        (b"db\ndb 192.0.2.7\nnonsense db\n", False),
        (_ENTRY.encode("utf-8-sig"), False),
        (_ENTRY.encode("utf-16"), False),
    ],
)
def test_only_entries_that_the_c_library_accepts_count(hosts, data, is_listed):
    hosts.write_bytes(data)
    assert select(hosts) == ({"db"} if is_listed else set())


def test_dockers_entries_count_if_the_process_has_changed_its_root(hosts):
    assert select(hosts) == {"app", "added"}


@pytest.mark.parametrize("target", ["{outside}", "../../own"])
def test_symlink_is_resolved_inside_the_container(hosts, tmp_path, target):
    (tmp_path / "own").write_text(_ENTRY)
    target = target.format(outside=tmp_path / "own")
    hosts.symlink_to(target)
    assert "db" not in select(hosts)
    inside = hosts.parents[1] / target.lstrip("./")
    inside.parent.mkdir(parents=True, exist_ok=True)
    inside.write_text(_ENTRY)
    assert select(hosts) == {"db"}


def test_symlink_that_appears_during_the_read_is_not_followed(hosts, tmp_path, monkeypatch):
    (tmp_path / "hosts").write_text(_ENTRY)
    hosts.parent.rmdir()
    hosts.parent.symlink_to(tmp_path)
    monkeypatch.setattr("weave_cli.cli.doctor.container_files.follow_links", lambda path, _: path)
    assert select(hosts) == set()


@pytest.mark.parametrize("create", [os.mkfifo, os.mkdir, lambda path: path.symlink_to("hosts")])
def test_other_kinds_of_file_are_not_read(hosts, create):
    create(hosts)
    assert select(hosts) == set()
    assert read_resolv_conf({"ResolvConfPath": str(hosts)}) == ""


def test_huge_file_is_read_up_to_a_whole_line(hosts):
    with hosts.open("wb") as file:
        file.write(b"192.0.2.1 app\n#")
        file.seek((16 << 20) - len(_ENTRY))
        file.write(b"\n192.0.2.7 db2\n")
        file.truncate(1 << 30)
    assert select(hosts) == {"app"}
