"""A stop never interrupts Docker's first contact, after which Docker could not use the driver."""

import pytest

from tests.fakes.docker_commands import send_request
from weave_cli.daemon.tasks import in_thread
from weave_cli.deploy.plugin_sockets import is_plugin_listening

_CALLS = (
    "Plugin.Activate",
    "NetworkDriver.GetCapabilities",
    "IpamDriver.GetCapabilities",
    "IpamDriver.GetDefaultAddressSpaces",
)


def call(host, method):
    """Return the status of the response."""
    path = host.engine.plugin_directory / "weave.sock"
    return host.complete(send_request(path, "POST", f"/{method}"))[0]


@pytest.mark.parametrize("answered", [1, 2, 3])
def test_a_handshake_that_has_begun_is_completed(host, answered):
    host.launch()
    for method in _CALLS[:answered]:
        assert call(host, method) == 200
    host.plugin.terminate()
    for method in _CALLS[answered:]:
        host.wait(1)
        assert call(host, method) == 200
    host.wait(0.5)
    assert not host.plugin.is_running


def test_no_handshake_begins_while_the_plugin_waits_for_one(host):
    host.launch()
    call(host, "Plugin.Activate")
    host.plugin.terminate()
    assert call(host, "Plugin.Activate") == 500


def test_an_abandoned_handshake_does_not_keep_the_plugin_running(host):
    host.launch()
    call(host, "Plugin.Activate")
    host.plugin.terminate()
    host.wait(3)
    assert not host.plugin.is_running


def test_a_probe_of_a_command_does_not_delay_the_stop(host):
    host.launch()
    assert host.complete(
        in_thread(lambda: is_plugin_listening(directory=host.engine.plugin_directory), "docker")
    )
    host.plugin.terminate()
    host.wait(0.5)
    assert not host.plugin.is_running
