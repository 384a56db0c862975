import re

import click
import pytest

from weave_cli.cli.launch import commands


@pytest.mark.parametrize("name", ["launch", "relaunch", "launch_router", "launch_plugin", "launch_proxy"])
def test_help_lists_each_option_once(name):
    command = getattr(commands, name)
    options = [item.opts[0] for item in command.params if isinstance(item, click.Option) and not item.hidden]
    sections = re.split(r"(?m)^\S.*:$", command.get_help(click.Context(command)))[1:]
    assert sorted(re.findall(r"(?m)^  (-[\w-]+)", "".join(sections))) == sorted(options)


def test_the_usual_options_come_first():
    text = commands.launch.get_help(click.Context(commands.launch))
    flags = re.findall(r"(?m)^  (-[\w-]+)", text.partition("Joining and encryption:")[2])
    assert {"--encrypt", "--password-file", "--mesh-network-name"} <= set(flags[:10])
