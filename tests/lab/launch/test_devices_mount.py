"""An encrypting router may tune its devices in /sys, and launches as well where it may not.

test_services.py checks the same for the service.
"""

from tests.lab.helpers.queries import ask_router
from tests.lab.launch.containers import run
from weave_cli.base.constants import VIRTUAL_DEVICES, VIRTUAL_DEVICES_MOUNT

#: A runtime that refuses the mount when the container starts, as a security module would.
_STRICT_RUNTIME = f"""#!/bin/sh
case " $* " in *" create "*) if grep -q {VIRTUAL_DEVICES} config.json; then exit 1; fi ;; esac
exec runc "$@"
"""
#: The lab's kernel may lack WireGuard, so the bridge stands in for its device.
_SETTING = "weave/gro_flush_timeout"


def _can_container_tune(host):
    program = f"open('{VIRTUAL_DEVICES_MOUNT}/{_SETTING}', 'wb', buffering=0).write(b'0')"
    return host.sh(f'docker exec weave python -c "{program}"').status == 0


def _launch_encrypted(host):
    run(host, "weave launch-router --encrypt")
    assert ask_router(host, "/report")["Router"]["Encryption"]
    assert host.run("docker ps -aq --filter name=weavehelper") == ""


def test_only_an_encrypting_router_gets_the_mount(host):
    run(host, "weave launch-router")
    assert not _can_container_tune(host)
    run(host, "weave reset")
    _launch_encrypted(host)
    assert _can_container_tune(host)
    run(host, "weave relaunch --recreate router")
    assert _can_container_tune(host)


def test_launch_works_if_the_mount_is_refused(spare_host):
    host = spare_host
    host.run("cat >/etc/strict-runc && chmod +x /etc/strict-runc", stdin=_STRICT_RUNTIME)
    host.stop_engine()
    host.start_engine("--add-runtime=strict=/etc/strict-runc", "--default-runtime=strict")
    _launch_encrypted(host)
    assert not _can_container_tune(host)


def test_launch_works_if_sys_is_read_only(spare_host):
    spare_host.run("mount -o remount,bind,ro /sys")
    _launch_encrypted(spare_host)
    assert not _can_container_tune(spare_host)
