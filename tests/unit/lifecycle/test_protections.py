"""No launch command drops a password or a protective option just because it does not repeat it."""

from unittest.mock import patch

import pytest

from tests.unit.lifecycle.change_records import check_refused
from tests.unit.net.tokens import TOKEN
from weave_cli.base.host_files import on_host
from weave_cli.deploy.config.host_config import config_path
from weave_cli.lifecycle.membership.enrolment import Enrolment

_HOST = "127.0.0.1"
_PORT = ("tcp://127.0.0.1:12375",)


def list_arguments(machine, daemon="router"):
    return " ".join(machine.running[daemon][0])


@pytest.mark.parametrize("as_services", [False, True], ids=["containers", "services"])
@pytest.mark.parametrize("only", [None, "router"])
def test_the_routers_protections_stay_until_they_are_unset(machine, only, as_services):
    machine.launch(password="secret", host=_HOST, no_discovery=True, trusted_subnets="192.0.2.0/24")
    if as_services:
        machine.install()
    machine.stop()
    machine.variables["WEAVE_PASSWORD"] = ""
    machine.launch(only)
    assert machine.running["router"][1] == b"secret"
    assert f"--host={_HOST}" in list_arguments(machine) and "--no-discovery" in list_arguments(machine)
    assert "--trusted-subnets" not in list_arguments(machine)
    assert f"were kept: --host={_HOST} --no-discovery --password\n" in machine.notices

    machine.relaunch(unset=frozenset({"--password", "--host", "--no-discovery"}))
    assert machine.running["router"][1] == b""
    assert "--host=" not in list_arguments(machine) and "--no-discovery" not in list_arguments(machine)


def test_an_empty_password_is_refused_and_another_one_is_used(machine):
    machine.launch(password="secret", host=_HOST)
    machine.stop()
    check_refused(machine, machine.launch, "--password is empty", password="")
    machine.launch(password="other", host="0.0.0.0")
    assert machine.running["router"][1] == b"other" and "--host=0.0.0.0" in list_arguments(machine)
    assert "were kept" not in machine.notices


@pytest.mark.parametrize(("only", "encrypt"), [(None, False), ("proxy", False), ("proxy", True)])
def test_the_proxy_keeps_its_certificates_but_not_its_port(machine, only, encrypt):
    files = {option: f"/{option}.pem" for option in ("tlscacert", "tlscert", "tlskey")}
    for path in files.values():
        on_host(path).touch()
    machine.launch(encrypt=encrypt, listen=_PORT, tlsverify=True, no_default_ipalloc=True, **files)
    protected = list_arguments(machine, "proxy")
    assert "--tlscacert=" in protected and "--no-default-ipalloc" in protected
    machine.stop(only)
    machine.launch(only)
    assert "tcp://" not in list_arguments(machine, "proxy")
    machine.stop(only)
    machine.launch(only, listen=_PORT, no_detect_tls=True)
    assert list_arguments(machine, "proxy") == protected


def test_a_stopped_member_recovers_its_address_without_its_configuration(machine):
    machine.launch(encrypt=True, host=_HOST)
    machine.stop()
    config_path("config.json").unlink()
    machine.launch()
    assert f"--host={_HOST}" in list_arguments(machine)


@pytest.mark.parametrize("only", [None, "router"])
def test_a_host_without_stored_options_resumes_only_with_a_password(machine, only):
    machine.launch("proxy")
    check_refused(machine, machine.launch, "nothing to resume", only=only, resume=True)
    machine.launch(only, resume=True, password="secret")
    assert machine.running["router"][1] == b"secret"


def test_an_unencrypted_host_resumes(machine):
    machine.launch(conn_limit=7)
    machine.stop()
    machine.launch(resume=True)
    assert "--conn-limit=7" in list_arguments(machine)


def test_a_repeated_join_does_not_ignore_a_new_protection(machine):
    machine.launch(encrypt=True, only_networks="edge")
    with patch.object(Enrolment, "is_member", return_value=True), patch.object(Enrolment, "confirm"):
        check_refused(machine, machine.launch, "without --only-networks=db", token=TOKEN, only_networks="db")
        machine.launch(token=TOKEN, only_networks="edge")
    assert "already a member" in machine.notices
