"""What the plugin does on the host for the router, and reports to it."""

from unittest.mock import Mock

import pytest

from weave_cli.base.control_socket import control_socket
from weave_cli.plugin import gateway_keeper, wiring


def test_the_router_lists_the_plugin_while_it_runs(host):
    host.launch()
    plugin = host.report()["Plugin"]
    assert (plugin["DriverName"], plugin["MeshDriverName"]) == ("weave", "weavemesh")
    assert plugin["Config"]["MeshSocket"] == f"{host.engine.plugin_directory}/weavemesh.sock"
    host.plugin.stop()
    assert "Plugin" not in host.report()


def test_the_router_lists_a_task_that_keeps_failing(host, monkeypatch, caplog):
    monkeypatch.setattr(gateway_keeper, "open_firewall_events", Mock(side_effect=OSError("no")))
    host.launch()
    host.docker.run("web")
    host.wait(20)
    failing = [entry for entry in host.report()["FailingTasks"] if entry["Daemon"] == "plugin"]
    assert [entry["Error"] for entry in failing] == ["OSError: no"]
    host.plugin.stop()
    caplog.clear()


@pytest.mark.parametrize("has_capabilities", [True, False])
def test_the_router_relies_on_the_plugin_for_mtus_only_if_it_changes_them(
    host, monkeypatch, caplog, has_capabilities
):
    monkeypatch.setattr(wiring, "can_change_mtus", lambda: has_capabilities)
    host.kernel.add_link("veth-of-a-container", bridge="weave", mtu=1500)
    host.launch()
    host.start_proxy()
    host.wait(2)
    is_lowered = host.kernel.links["veth-of-a-container"].mtu == host.kernel.links["weave"].mtu
    assert (is_lowered, host.router_host.router.has_mtu_keeper()) == (has_capabilities, has_capabilities)
    caplog.clear()


def test_the_hosts_files_are_restored_after_a_boot(host):
    (host.root / "etc/resolv.conf").write_text("nameserver 192.0.2.53\n")
    host.start_router()
    host.expose("10.32.0.9")
    host.start_plugin()
    assert (host.root / control_socket(host.http_address)[1:]).is_socket()
    assert (host.root / "run/weave/router/xtables.lock").samefile(host.root / "run/xtables.lock")
    assert (host.root / "state/host/resolv.conf").read_text() == "nameserver 192.0.2.53\n"
    assert [(link.server, link.domain) for link in host.resolved] == [("10.32.0.9", "weave.local")]
