"""`make compare` hides what varies between two runs, and nothing next to it."""

from __future__ import annotations

from ipaddress import ip_address

import pytest

from tests.lab.compare.differences import list_differences


def make_host(run, **sections):
    """A host with the containers web and db, whose IDs and addresses depend on the run."""
    host = {"devices": []}
    for number, name in enumerate(("web", "db"), 1):
        digits = f"{run}{number}"
        guest = {
            "ifname": "ethwe0",
            "link_index": int(digits),
            "address": f"02:{digits}:00:00:00:{digits}",
            "addr_info": [{"family": "inet", "scope": "global", "local": f"10.32.0.{digits}"}],
        }
        port = {"ifname": f"vethwl{digits}", "ifindex": int(digits), "link_type": "none"}
        host[f"container {name}"] = {
            "Id": digits * 32,
            "NetworkSettings": {"SandboxID": "", "Networks": {}},
        }
        host[f"container {name}: devices"] = [guest]
        host["devices"].insert(run % 2, port)
    return {"host1": host | sections}


def list_changes(old, new):
    return [line for line in list_differences(old, new) if line.startswith(("+", "-"))]


def compare(title, old, new):
    return list_changes({"host1": {title: old}}, {"host1": {title: new}})


def test_ids_addresses_and_device_names_follow_their_owners():
    def record(run):
        rules = f"-A X -i vethwl{run}1 -s 10.32.0.{run}1/32\n-A X --comment {f'{run}2' * 6}\n"
        return make_host(run, iptables=rules, stored={"address": int(ip_address(f"10.32.0.{run}2"))})

    assert list_differences(record(1), record(2)) == []


def test_two_hosts_may_have_the_same_device_name():
    old, new = (make_host(1) | {"host2": make_host(3)["host1"]} for _ in range(2))
    new["host2"]["devices"][0]["ifname"] = "vethwl11"
    assert list_differences(old, new) == []


def test_the_address_of_another_container_is_a_difference():
    old, new = make_host(1, iptables="-s 10.32.0.11\n"), make_host(2, iptables="-s 10.32.0.22\n")
    assert list_differences(old, new) == [
        "=== host1: iptables",
        "-| -s <host1 web ethwe0 inet>",
        "+| -s <host1 db ethwe0 inet>",
    ]


def test_an_alias_does_not_replace_the_start_of_another_address():
    old, new = make_host(1, iptables="-s 10.32.0.110\n"), make_host(2, iptables="-s 10.32.0.210\n")
    assert list_changes(old, new) == ["-| -s 10.32.0.110", "+| -s 10.32.0.210"]


def test_a_filter_is_compared_by_instruction():
    def record(run, verdict):
        mac = 0x02000000 + (int(f"{run}1", 16) << 16)
        program = f"bytecode '5,32 0 0 6,21 0 3 {mac},40 0 0 10,21 0 1 {run},6 0 0 {verdict}'\n"
        return make_host(run, **{f"tc filters vethwl{run}1 ingress": program})

    assert list_changes(record(1, 2), record(2, 0)) == ["-| 6 0 0 2'", "+| 6 0 0 0'"]


def vxlan(vni):
    return [{"ifname": "vx", "ifindex": 3, "link_type": "none", "linkinfo": {"info_data": {"id": vni}}}]


def ring(*entries):
    return {"IPAM": {"Entries": [{"Token": token, "Nickname": owner} for token, owner in entries]}}


@pytest.mark.parametrize(
    ("title", "old", "new"),
    [
        (
            "iptables",
            "# Generated on Monday\n:INPUT DROP [1:60]\n",
            "# Generated on Friday\n:INPUT DROP [0:0]\n",
        ),
        ("routes", "a\nb\n", "b\na\n"),
        ("volume weavedb", {"CreatedAt": "2027-01-01T13:51:38Z"}, {"CreatedAt": "2027-01-02T09:00:00.5Z"}),
        ("file /a/members.json", {"content": {"key": "a" * 64}}, {"content": {"key": "b" * 64}}),
        ("weave status peers", "<- 10.200.0.2:57212 host2\n", "<- 10.200.0.2:42428 host2\n"),
        ("weave report", ring(("10.32.0.0", "one")), ring(("10.32.0.0", "one"), ("10.33.0.0", "one"))),
    ],
)
def test_variations_are_hidden(title, old, new):
    assert compare(title, old, new) == []


@pytest.mark.parametrize(
    ("title", "old", "new"),
    [
        ("iptables", "-A X -j DROP\n-A X -j ACCEPT\n", "-A X -j ACCEPT\n-A X -j DROP\n"),
        ("iptables", ":INPUT DROP [1:60]\n", ":INPUT ACCEPT [1:60]\n"),
        ("routes", "a\nb\n", "a\nb\nb\n"),
        ("listener", "tcp 10.200.0.1:6783\n", "tcp 10.200.0.1:6784\n"),
        ("devices", vxlan(1), vxlan(2)),
        ("file /a/members.json", {"content": {"key": "a" * 64}}, {"content": {"key": ""}}),
        ("file /a/members.json", {"content": {"key": "a" * 64}}, {"content": {"key": "a" * 32}}),
        ("file /a/members.json", {"content": {"key": "a" * 64}}, {"content": {"seed": "a" * 64}}),
        ("file /a/config.json", {"content": {"port": 6783}}, {"content": {"port": "6783"}}),
        ("file /a/config.json", {"content": {"since": 1798811500}}, {"content": {"since": 1798811500000}}),
        ("weave report", {"Router": {"Targets": []}}, {"Router": {"Targets": None}}),
        ("weave report", ring(("10.32.0.0", "one")), ring(("10.32.0.0", "one"), ("10.33.0.0", "two"))),
    ],
)
def test_changes_next_to_variations_are_shown(title, old, new):
    assert compare(title, old, new) != []


@pytest.mark.parametrize("content", ["", {}, "text"])
def test_a_section_that_one_side_lacks_is_a_difference(content):
    with_section, without = {"host1": {"new": content}}, {"host1": {}}
    assert list_differences(without, with_section)[0] == "=== host1: new"
    assert list_differences(with_section, without)[0] == "=== host1: new"
