"""Each command follows the previous one at once, as in a script."""

import pytest

from tests.lab.helpers.checks import assert_refused
from tests.lab.helpers.operations import address
from tests.lab.launch.containers import RUN, SLEEP, run

_NETWORKS = ("backup", "blog", "edge", "mail", "shop")


@pytest.mark.plain_hosts
def test_networks_are_usable_when_a_launch_returns(host):
    """With `--only-networks`, there is no automatic network whose creation would delay the launch."""
    run(host, f"weave launch --encrypt --proxy=false --only-networks {','.join(_NETWORKS)}")
    run(host, " && ".join(f"weave network create {name}" for name in _NETWORKS))
    host.run(f"{RUN} --name web --net=shop {SLEEP}")
    for launch in ("weave launch --resume", "docker start weave && weave status"):
        # Without the plugin, Docker would retry each network's removal for most of a minute.
        assert "shop" in run(host, "docker stop web weave && docker network prune -f && weave stop").split()
        assert_refused(host.sh("weave network ls"), "is not present")
        output = run(host, f"{launch} && docker network inspect {' '.join(_NETWORKS)} && docker start web")
        assert "WARNING" not in output and address(host, "web")


def test_commands_wait_for_daemons_that_are_starting(host):
    run(host, "weave launch --dns-domain corp.internal")
    host.run(f"{RUN} --name plain {SLEEP}")
    for command, expected in (
        ("weave status", "Service: router"),
        ("weave dns-args", "--dns-search=corp.internal."),
        ("weave expose", "10.32."),
        ("weave attach plain", "10.32."),
    ):
        assert expected in run(host, f"docker restart weave && {command}")
    assert "FAILURE" not in host.sh("docker restart weave && weave doctor").stdout
    run(host, "docker restart weaveproxy && docker $(weave config) run --rm busybox ip link show ethwe")
