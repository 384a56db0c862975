"""Peers, certificates and edited units still count after the commands that are meant to keep them."""

from contextlib import closing

import pytest

from tests.unit.lifecycle.machine import VOLUME
from tests.unit.lifecycle.plans import plan_reset
from weave_cli.base.host_files import on_host
from weave_cli.deploy.config.host_config import read_config
from weave_cli.deploy.systemd import services
from weave_cli.deploy.systemd.service_units import ROUTER_UNIT
from weave_cli.host.system import systemd
from weave_cli.lifecycle import executor
from weave_cli.store.database import Store


@pytest.mark.parametrize(
    ("targets", "peers"),
    [
        (["192.0.2.3:7000", "192.0.2.2"], ("192.0.2.3:7000", "192.0.2.2")),
        ([], ("192.0.2.1",)),
        (None, ("192.0.2.1",)),
    ],
    ids=["connected", "no targets", "damaged"],
)
def test_reset_keeps_the_targets_of_a_stopped_router(machine, targets, peers):
    machine.launch(peers=("192.0.2.1",))
    path = on_host(VOLUME) / "weave.db"
    path.write_text("not a database")
    if targets is not None:
        path.unlink()
        with closing(Store(path)) as store:
            store.save_targets(targets)
            store.commit()
    machine.stop()
    session = machine.session
    executor.execute(session, plan_reset(session, force=False, keep_config=True))
    assert read_config().peers == peers


def test_a_reopened_proxy_port_has_its_certificates(machine):
    files = {option: f"/{option}.pem" for option in ("tlscacert", "tlscert", "tlskey")}
    for path in files.values():
        on_host(path).touch()
    port = ("tcp://127.0.0.1:12375",)
    machine.launch(listen=port, no_detect_tls=True, **files)
    protected = machine.running["proxy"][0]
    assert "--tlscacert=" in " ".join(protected)
    machine.relaunch(listen=("unix:///run/proxy.sock",))
    assert "--tls" not in " ".join(machine.running["proxy"][0])
    machine.relaunch(listen=port)
    assert machine.running["proxy"][0] == protected


def test_a_units_command_may_be_wrapped(machine):
    machine.launch(password="secret")
    machine.install()
    wrapped = services.read_unit(ROUTER_UNIT).replace('" "--', '" \\\n  "--')
    systemd.write_units({ROUTER_UNIT: wrapped})
    machine.relaunch()
    assert "Nothing to restart" in machine.notices
