"""A relaunch that runs out of disk space fails, and the host recovers by itself once there is space again."""

import re

import pytest

from tests.lab.helpers.operations import start
from tests.lab.launch.containers import LIMIT_S, run
from tests.lab.launch.interrupted_changes import check_recovers, wait_for_daemon
from tests.prerequisites import require

#: The host's whole disk, which also holds its stored configuration, is one tmpfs.
_RESIZE = "mount --options-mode ignore -o remount,size={} /var/lib/docker"
_FILLER = "/var/lib/docker/filler"


@pytest.mark.night
def test_the_disk_fills_during_a_relaunch(host):
    require(host.disk.is_mount(), "enough memory for a disk of limited size")
    run(host, "weave launch --encrypt --log-level info")
    start(host, "web", "--net=weave --restart=always")
    try:
        host.run(_RESIZE.format("$(($(df --output=used /var/lib/docker | tail -1) + 4096))k"))
        failed = host.sh(
            f"weave relaunch --log-level debug & {wait_for_daemon('router', 'debug')};"
            f" head -c 64M /dev/zero >{_FILLER} 2>/dev/null; wait $!",
            timeout=LIMIT_S,
        )
    finally:
        host.run(f"rm -f {_FILLER}; {_RESIZE.format('50%')}")
    assert failed.status == 1 and re.search("(?i)no space|full", failed.stderr), failed
    check_recovers(host)
