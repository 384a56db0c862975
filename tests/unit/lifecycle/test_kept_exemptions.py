"""No kept option weakens one that is given, or a protection of Docker's own ports."""

import itertools
from unittest.mock import patch

import pytest

from tests.unit.lifecycle.change_records import check_refused
from weave_cli.base.errors import HostError
from weave_cli.base.host_files import on_host
from weave_cli.deploy.config.host_config import read_config
from weave_cli.lifecycle.checks import dockerd_config
from weave_cli.lifecycle.checks.dockerd_config import DockerdConfig
from weave_cli.lifecycle.membership.enrolment import Enrolment

_PORT = {"listen": ("tcp://0.0.0.0:12375",)}
_PAIR = {"tlscert": "/cert.pem", "tlskey": "/key.pem"}
_DOCKER_FILES = {"tlscacert": "/docker-ca.pem", **_PAIR}
_PLAIN = DockerdConfig(has_tls=False, verifies=False, files={}, addresses=())
_VERIFYING = DockerdConfig(has_tls=True, verifies=True, files=_DOCKER_FILES, addresses=())
_COMMANDS = ["launch", "launch-proxy", "resume", "relaunch", "member", "services"]


class Dockerd:
    """Docker's configuration; None if it cannot be read."""

    config = _PLAIN

    def derive(self, _server):
        if self.config is None:
            raise HostError("daemon.json was changed")
        return self.config


@pytest.fixture(autouse=True)
def dockerd(machine, monkeypatch):
    for name in ("ca", "docker-ca", "new-ca", "cert", "key"):
        on_host(f"/{name}.pem").write_text(name)
    dockerd = Dockerd()
    monkeypatch.setattr(dockerd_config, "find_server", lambda _: object())
    monkeypatch.setattr(dockerd_config, "derive_config", dockerd.derive)
    return dockerd


def launch_first(machine, command, **options):
    machine.launch(encrypt=command == "member", **_PORT, **options)
    if command == "services":
        machine.install()


def launch_again(machine, command, **options):
    if command in ("relaunch", "services"):
        machine.relaunch(**options)
    else:
        only = "proxy" if command == "launch-proxy" else None
        machine.stop(only)
        machine.launch(only, resume=command == "resume", **_PORT | options)


def find_ca(machine):
    """Return the CA with which the running proxy verifies clients."""
    verifies = any(argument.startswith("--tlscacert=") for argument in machine.running["proxy"][0])
    return read_config().values("proxy")["--tlscacert"] if verifies else None


@pytest.mark.parametrize("command", _COMMANDS)
@pytest.mark.parametrize("order", [1, -1], ids=["CA given", "CA kept"])
def test_tls_does_not_discard_a_ca(machine, command, order):
    first, second = [{"tls": True}, {"tlscacert": "/ca.pem"}][::order]
    launch_first(machine, command, **_PAIR, **first)
    launch_again(machine, command, **second)
    assert find_ca(machine) == "/ca.pem"


@pytest.mark.parametrize(
    ("changes", "warns"),
    [({}, True), ({"tlscacert": "/ca.pem"}, False), ({"listen": ("tcp://127.0.0.1:12375",)}, False)],
)
def test_an_upgrade_names_a_port_that_tls_leaves_open(machine, changes, warns):
    machine.launch(**_PORT, **_PAIR, tls=True)
    machine.make_outdated()
    machine.relaunch(**changes)
    assert ("any client that can reach tcp://0.0.0.0:12375" in machine.notices) == warns


def test_no_switch_discards_a_ca(machine, dockerd):
    machine.launch("proxy", **_PORT, **_PAIR, tlscacert="/docker-ca.pem")
    for dockerd.config in (_PLAIN, _VERIFYING, _VERIFYING._replace(verifies=False), None):
        for tls, tlsverify, no_detect_tls in itertools.product((False, True), repeat=3):
            switches = {"tls": tls, "tlsverify": tlsverify, "no_detect_tls": no_detect_tls}
            unset = frozenset(f"--{name.replace('_', '-')}" for name, is_on in switches.items() if not is_on)
            machine.relaunch(unset=unset, **switches)
            assert find_ca(machine) == "/docker-ca.pem", switches


@pytest.mark.parametrize("command", _COMMANDS)
@pytest.mark.parametrize("kept", [{}, _PAIR, {"tls": True, **_PAIR}], ids=["plain", "certificate", "--tls"])
def test_the_proxy_verifies_clients_once_docker_does(machine, dockerd, command, kept):
    launch_first(machine, command, **kept)
    launch_again(machine, command)
    assert find_ca(machine) is None
    dockerd.config = _VERIFYING
    launch_again(machine, command)
    assert find_ca(machine) == "/docker-ca.pem"
    machine.relaunch()
    assert "Nothing to restart" in machine.notices


def test_tls_is_refused_if_it_may_be_weaker_than_docker(machine, dockerd):
    machine.launch(**_PORT, **_PAIR, tls=True)
    dockerd.config = None
    machine.relaunch(conn_limit=7)  # which leaves the proxy alone
    machine.make_outdated()
    check_refused(machine, machine.relaunch, "daemon.json was changed")
    machine.relaunch(no_detect_tls=True)
    assert find_ca(machine) is None


@pytest.mark.parametrize(
    ("address", "ca"),
    [
        ("tcp://:12375", None),
        ("tcp://127.0.0.1:12375", None),
        ("tcp://[::]:12375", "/docker-ca.pem"),
        ("tcp://0.0.0.0:12376", "/docker-ca.pem"),
    ],
)
@pytest.mark.parametrize("command", ["resume", "relaunch", "member"])
def test_no_detect_tls_does_not_extend_to_a_new_port(machine, dockerd, command, address, ca):
    dockerd.config = _VERIFYING
    launch_first(machine, command, no_detect_tls=True)
    launch_again(machine, command, listen=(address,))
    assert find_ca(machine) == ca


@pytest.mark.parametrize("command", ["launch", "relaunch"])
@pytest.mark.parametrize("choice", ["/docker-ca.pem", "/new-ca.pem"])
def test_a_ca_that_docker_has_replaced_is_used_only_if_it_is_given(machine, dockerd, command, choice):
    dockerd.config = _VERIFYING
    launch_first(machine, command)
    dockerd.config = _VERIFYING._replace(files={**_PAIR, "tlscacert": "/new-ca.pem"})
    if command == "launch":
        machine.stop()
    check_refused(machine, getattr(machine, command), "differs from Docker's, /new-ca.pem", **_PORT)
    launch_again(machine, command, tlscacert=choice)
    machine.make_outdated()
    machine.relaunch()
    assert find_ca(machine) == choice


def test_a_ca_of_its_own_stays_with_dockers_certificate(machine, dockerd):
    dockerd.config = _VERIFYING
    launch_first(machine, "launch", tlscacert="/ca.pem")
    launch_again(machine, "launch")
    assert find_ca(machine) == "/ca.pem"


def test_a_launch_does_not_ignore_a_protection_for_the_running_proxy(machine):
    options = {**_PORT, **_PAIR, "tls": True}
    machine.launch("proxy", **options)
    check_refused(machine, machine.launch, "runs without --tlscacert=/ca.pem", tlscacert="/ca.pem", **options)
    machine.launch(**options)
    assert "router" in machine.running


_EXEMPTIONS = {"trusted_subnets": "192.0.2.0/24", "min_protocol_version": 1}


def list_exemptions(machine):
    return [word for word in machine.running["router"][0] if word.startswith(("--trusted", "--min-protocol"))]


@pytest.mark.parametrize("command", ["resume", "relaunch", "services"])
@pytest.mark.parametrize("encryption", [{"encrypt": True}, {"password": "secret"}], ids=str)
@pytest.mark.parametrize("repeated", [{}, _EXEMPTIONS], ids=["kept", "repeated"])
def test_new_encryption_has_only_the_given_exemptions(machine, command, encryption, repeated):
    launch_first(machine, command, **_EXEMPTIONS)
    launch_again(machine, command, **encryption, **repeated)
    assert len(list_exemptions(machine)) == len(repeated)


def test_exemptions_last_through_a_password_change_but_not_into_another_mesh(machine):
    machine.launch(password="old", **_EXEMPTIONS)
    machine.relaunch(password="new")
    assert len(list_exemptions(machine)) == 2
    with patch.object(Enrolment, "is_joining", True):
        machine.relaunch()
    assert not list_exemptions(machine)
