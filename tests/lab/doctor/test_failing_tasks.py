"""A router that cannot start threads for a while."""

import pytest

from tests.lab.helpers.checks import until


@pytest.mark.night
def test_lookups_of_peers_resume_and_doctor_names_their_failure(host):
    host.run("cp /etc/hosts /tmp/hosts; echo $HOST2 other >>/etc/hosts; weave launch other")
    try:
        host.run("docker update --pids-limit 1 weave")
        until(
            lambda: "'lookup of peers' keeps failing" in host.sh("weave doctor").stdout,
            120,
            "doctor to follow",
        )
        assert "RuntimeError: can't start new thread" in host.run("docker logs weave 2>&1")
        host.run("docker update --pids-limit -1 weave")
        # Only a new lookup finds the other address.
        host.run("cat /tmp/hosts >/etc/hosts; echo ${HOST2%.*}.200 other >>/etc/hosts")
        until(lambda: ".200:6783" in host.run("weave status connections"), 60, "a lookup")
        until(lambda: "keeps failing" not in host.sh("weave doctor").stdout, 120, "doctor")
    finally:
        host.run("cat /tmp/hosts >/etc/hosts")
