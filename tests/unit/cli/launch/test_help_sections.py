import re

import click
import pytest

from weave_cli.cli.launch import commands
from weave_cli.cli.launch.help_sections import LEADING, list_flags
from weave_cli.deploy.config.flags import DECLARED


@pytest.mark.parametrize("name", ["launch", "relaunch", "launch_router", "launch_plugin", "launch_proxy"])
def test_help_lists_each_option_once(name):
    command = getattr(commands, name)
    options = [item.opts[0] for item in command.params if isinstance(item, click.Option) and not item.hidden]
    sections = re.split(r"(?m)^\S.*:$", command.get_help(click.Context(command)))[1:]
    assert sorted(re.findall(r"(?m)^  (-[\w-]+)", "".join(sections))) == sorted(options)


@pytest.mark.parametrize("section", LEADING)
def test_an_option_is_shown_in_the_section_that_it_declares(section):
    assert all(DECLARED[flag].section is section for flag in list_flags(section) if flag in DECLARED)


def test_the_usual_options_come_first():
    text = commands.launch.get_help(click.Context(commands.launch))
    flags = re.findall(r"(?m)^  (-[\w-]+)", text.partition("Joining and encryption:")[2])
    assert {"--encrypt", "--password-file", "--mesh-network-name"} <= set(flags[:10])
