"""The recipe at the top of `weave --help` ends in a ping by name across hosts."""

from __future__ import annotations

import re

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import names


def test_the_recipe_of_the_help(joined_pair: tuple[LabHost, LabHost]) -> None:
    one, two = joined_pair
    *setup, start, ping = re.findall(r"^ +(host\d)\$ (.+?)(?: +#.*)?$", one.run("weave --help"), re.MULTILINE)
    # The fixture has run these, and the command that the invitation prints.
    commands = ("weave launch --encrypt", "weave invite", "weave network create shop")
    assert setup == [(one.name, command) for command in commands]
    assert (start[0], ping[0]) == (one.name, two.name)

    one.run(start[1])
    until(lambda: names(two), 30, "the other host has heard of the container")
    assert "1 packets received" in two.run(ping[1])
