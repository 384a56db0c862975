"""Sequences of launch commands keep and drop the ordinary options that they did in earlier releases."""

from tests.unit.lifecycle.change_records import check_refused

_COMPARED = ("--conn-limit", "--dns-domain", "--ipv6", "--trusted-subnets", "--rewrite-inspect")
_SUBNET = "192.0.2.0/24"
_DOMAIN = "corp.internal"


def describe(machine):
    """The names of the running daemons and of their options, and `encrypted`."""
    daemons = machine.running
    options = {text.partition("=")[0] for command, _ in daemons.values() for text in command}
    names = {*daemons, *options.intersection(_COMPARED)}
    return " ".join(sorted(names | {"encrypted"} if daemons["router"][1] else names))


def test_a_script_with_passwords(machine):
    machine.launch(password="s3cret", conn_limit=7, trusted_subnets=_SUBNET)
    check_refused(machine, machine.launch, "already running")
    machine.stop()
    machine.launch("router", password="other", dns_domain=_DOMAIN)
    assert describe(machine) == "--dns-domain encrypted router"
    machine.launch("proxy", rewrite_inspect=True)
    machine.stop("router")
    machine.launch()
    assert describe(machine) == "--rewrite-inspect encrypted plugin proxy router"


def test_a_script_that_repeats_encrypt(machine):
    """Version 0.4.0 broke such scripts."""
    machine.launch(encrypt=True, trusted_subnets=_SUBNET)
    machine.stop()
    machine.launch(encrypt=True, dns_domain=_DOMAIN)
    assert describe(machine) == "--dns-domain encrypted plugin router"
    machine.stop()
    machine.launch(encrypt=True, dns_domain=_DOMAIN, ipv6=True)
    assert describe(machine) == "--dns-domain --ipv6 encrypted plugin router"


def test_a_script_that_uses_the_stored_options(machine):
    machine.launch(encrypt=True, conn_limit=7, trusted_subnets=_SUBNET)
    check_refused(machine, machine.relaunch, "must be the same on all hosts", dns_domain=_DOMAIN)
    machine.relaunch(force=True, dns_domain=_DOMAIN, unset=frozenset({"--trusted-subnets"}), proxy=False)
    assert describe(machine) == "--conn-limit --dns-domain encrypted plugin router"
    machine.stop()
    machine.launch(encrypt=True)
    assert describe(machine) == "--conn-limit --dns-domain encrypted plugin router"
