"""The pages that a newcomer or an upgrading user reads first lead with what that reader needs."""

import re
from itertools import pairwise
from pathlib import Path

_ROOT = Path(__file__).parents[2]
_README = (_ROOT / "README.md").read_text()
_MAX_UPGRADE_NOTES = 3


def test_the_first_paragraph_says_what_weave_replaces():
    paragraph = " ".join(_README.split("\n\n")[1].split())
    assert [term for term in ("Weave Net", "router", "plugin", "Python") if term not in paragraph] == []


def test_the_readme_shows_the_basics_before_the_recipes():
    landmarks = [
        "host2$ weave launch $HOST1",
        "host1$ weave launch --encrypt",
        "$ weave place",
        "make demo",
        "make test",
        "weave launch-router",
        "--mesh-network-name",
        "## What it does",
        "https.md",
    ]
    assert sorted(landmarks, key=_README.index) == landmarks


def test_the_encrypted_setup_directly_follows_the_first_example():
    between = _README.partition("ping -c1 -q foo\n")[2].partition("host1$ weave launch --encrypt")[0]
    (command,) = re.findall(r"^[\w-]+\$ (.*)", between, re.MULTILINE)
    assert command.endswith("weave reset")


def test_upgrade_notes_are_few_and_link_to_the_steps_for_the_previous_release():
    changelog = (_ROOT / "CHANGELOG.md").read_text()
    steps = (_ROOT / "docs/reference/earlier-releases.md").read_text()
    releases = changelog.split("\n## [")[1:]
    assert "(docs/reference/earlier-releases.md)" in releases[-1]
    for release, previous in pairwise(releases):
        notes = release.partition("### Upgrade notes\n")[2].partition("\n### ")[0]
        assert len(re.findall(r"^ *- ", notes, re.MULTILINE)) <= _MAX_UPGRADE_NOTES, notes
        version = previous.partition("]")[0]
        if f"\n## {version}" in steps:
            assert f"earlier-releases.md#{version.replace('.', '')}" in notes
