"""`weave reset` completes although the user has mounted the places in which weave stores its state."""

from tests.lab.launch.after_reset import assert_nothing_left
from weave_cli.deploy.config.host_config import CONFIG_DIRECTORY


def test_reset_empties_what_it_cannot_remove(spare_host):
    host = spare_host
    host.run(f"mkdir {CONFIG_DIRECTORY} && mount -t tmpfs none {CONFIG_DIRECTORY}")
    host.run("weave launch-router --encrypt")
    assert "members.json" in host.run("docker run --name backup -v weavedb:/data:ro busybox ls -A /data")

    assert "The volume weavedb stays" in host.run("weave reset 2>&1")
    assert host.run(f"docker start -a backup && ls -A {CONFIG_DIRECTORY}") == ""
    host.run("docker rm backup && docker volume rm weavedb")
    assert_nothing_left(host)
