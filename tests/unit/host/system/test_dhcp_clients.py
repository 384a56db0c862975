"""Which dhcpcd and ConnMan would configure weave's devices."""

import subprocess

import pytest

from weave_cli.base import host_files
from weave_cli.host.system import dhcp_clients
from weave_cli.host.system.dhcp_clients import list_dhcp_clients


@pytest.fixture
def write(tmp_path, monkeypatch):
    """Writes a file of a host on which process 7 is in our network namespace."""

    def write_file(name, text):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text, encoding="latin-1")

    monkeypatch.setattr(host_files, "host_root", lambda: str(tmp_path))
    monkeypatch.setattr(dhcp_clients, "PROC", tmp_path / "proc")
    write_file("proc/7/ns/net", "")
    (tmp_path / "proc/self").symlink_to("7")
    monkeypatch.setattr(dhcp_clients.socket, "if_nameindex", lambda: [(2, "eth0"), (5, "weave-vxlan")])
    write_file("proc/7/net/packet", "0 3 3 0003 5 1 0 0 900\n")
    (tmp_path / "proc/7/fd").mkdir()
    (tmp_path / "proc/7/fd/3").symlink_to("socket:[900]")
    return write_file


def _edit_all(root):
    """Run the advised edits, which must work, and return the services that needed one."""
    clients = list(list_dhcp_clients())
    for client in clients:
        subprocess.run(["sh", "-c", client.edit.replace("/etc/", f"{root}/etc/")], check=True)
    assert not list(list_dhcp_clients())
    return [client.service for client in clients]


@pytest.mark.parametrize(
    ("pid_file", "config", "services"),
    [
        ("dhcpcd/pid", "duid # \xff", ["dhcpcd"]),
        ("dhcpcd.pid", "denyinterfaces veth* # weave*", ["dhcpcd"]),
        ("dhcpcd/pid", "#allowinterfaces eth0", ["dhcpcd"]),
        ("dhcpcd/pid", "allowinterfaces e*,w*", ["dhcpcd"]),
        ("dhcpcd/pid", "allowinterfaces eth0 wlan*", []),
        ("dhcpcd/pid", "denyinterfaces veth*\ndenyinterfaces docker0,weave*", []),
        ("dhcpcd/eth0.pid", "duid", []),
    ],
)
def test_dhcpcd(write, tmp_path, pid_file, config, services):
    write("proc/7/comm", "dhcpcd\n")
    write(f"run/{pid_file}", "7\n")
    write("etc/dhcpcd.conf", config)
    assert _edit_all(tmp_path) == services


@pytest.mark.parametrize(
    ("options", "config", "services"),
    [
        ("-n", "", ["connman"]),
        ("-I veth*", "NetworkInterfaceBlacklist = it's", ["connman"]),
        ("-I veth*", "NetworkInterfaceBlacklist = ifb,weave", []),
        ("--device=eth0", "", []),
        ("--config /opt/main.conf", "", []),
    ],
)
def test_connman(write, tmp_path, options, config, services):
    write("proc/7/comm", "connmand\n")
    write("proc/7/cmdline", f"connmand {options} ".replace(" ", "\0"))
    write("etc/connman/main.conf", config)
    assert _edit_all(tmp_path) == services


def test_dhcpcd_on_the_uplink_does_not_count_while_another_program_listens_on_our_device(write):
    write("proc/7/comm", "dhcpcd\n")
    write("run/dhcpcd/pid", "7\n")
    write("etc/dhcpcd.conf", "duid")
    write("proc/7/net/packet", "0 3 3 0003 2 1 0 0 900\n0 3 3 0003 5 1 0 0 901\n")
    assert not list(list_dhcp_clients())


def test_stale_pid_files_and_programs_in_containers_do_not_count(write):
    write("etc/dhcpcd.conf", "duid")
    write("run/dhcpcd/pid", "7")
    write("proc/7/comm", "bash\n")
    for name in ("comm", "cmdline", "ns/net"):
        write(f"proc/8/{name}", "connmand")
    assert not list(list_dhcp_clients())
