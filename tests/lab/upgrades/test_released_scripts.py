"""Scripts that worked with a release have the same results with this version."""

import json

import pytest

from tests.lab.other_builds import OTHER, install_release
from tests.releases import RELEASES

pytestmark = pytest.mark.timeout(1500)

_V3, _V4 = "509b180b", "ec73f0df"
_TRUSTED = "--trusted-subnets=192.0.2.0/24"
#: The options that the scripts use. The daemons' other arguments are not public.
_COMPARED = ("--conn-limit", "--dns-domain", "--ipv6", "--trusted-subnets", "--rewrite-inspect")

#: The first release that runs each script, and its lines.
_SCRIPTS = {
    "password": (
        RELEASES[0],
        [
            f"weave launch --password s3cret --conn-limit=7 {_TRUSTED}",
            "weave launch",
            "weave stop && weave launch-router --password other --dns-domain=corp.internal",
            "weave launch-proxy --rewrite-inspect",
            "weave stop-router && weave launch",
        ],
    ),
    "encrypt": (
        _V3,
        [
            f"weave launch --encrypt {_TRUSTED}",
            "weave stop && weave launch --encrypt --dns-domain=corp.internal",
            "weave stop && weave launch --encrypt --dns-domain=corp.internal --ipv6",
            "docker rm -f weave weaveplugin weaveproxy; docker volume rm weavedb;"
            " weave launch --encrypt --dns-domain=corp.internal --ipv6",
        ],
    ),
    "stored": (
        _V4,
        [
            f"weave launch --encrypt --conn-limit=7 {_TRUSTED}",
            "weave stop && weave launch --encrypt --resume",
            "weave relaunch --dns-domain=corp.internal",
            "weave relaunch --force --dns-domain=corp.internal --unset trusted-subnets --proxy=false",
            "weave stop && weave launch --encrypt",
            "weave reset --keep-config && weave relaunch",
        ],
    ),
}
#: 0.4.0 broke the script "encrypt", which is therefore compared with 0.3.0 only.
_CASES = [
    pytest.param(name, [_V3])
    if name == "encrypt"
    else pytest.param(name, RELEASES[RELEASES.index(first) :], marks=pytest.mark.night)
    for name, (first, _) in _SCRIPTS.items()
]


def run_script(host, lines, program):
    """For each line: its exit status, the running daemons' options, and whether the router encrypts."""
    results = []
    for line in lines:
        status = host.sh(f'weave() {{ {program} "$@"; }}; {line}', timeout=300).status
        containers = json.loads(host.run("docker inspect $(docker ps -q)"))
        options = {
            row["Name"]: sorted(text for text in row["Args"] if text.partition("=")[0] in _COMPARED)
            for row in containers
        }
        is_encrypted = json.loads(host.run(f"{program} report"))["Router"]["Encryption"]
        results.append((line, status, options, is_encrypted))
    host.run(f"{program} reset --force", timeout=120)
    return results


@pytest.mark.parametrize(("name", "commits"), _CASES, ids=list(_SCRIPTS))
def test_a_script_has_the_results_that_it_had(host, name, commits):
    lines = _SCRIPTS[name][1]
    results = run_script(host, lines, "command weave")
    for commit in commits:
        try:
            install_release(host, commit)
            assert results == run_script(host, lines, OTHER), commit
        finally:
            host.replace()
