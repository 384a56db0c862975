"""The setup, version, completion and help commands."""

from __future__ import annotations

from typing import Final

import click

from weave_cli.base.settings import read_settings
from weave_cli.cli.completion import render
from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.location import Needs
from weave_cli.cli.framework.output_options import get_output
from weave_cli.cli.framework.suggestions import command_names
from weave_cli.cli.registry import ALL_COMMANDS, unknown_command

#: Users of other tools look for a command `join`.
_JOINING: Final = """\
A host joins a mesh with 'weave launch --join TOKEN'.

  weave invite               # on a host of the mesh; prints the next line
  weave launch --join TOKEN  # on the new host

The new host must reach the other on TCP 6783 and UDP 6783 and 6784.
If weave already runs on it, use 'weave relaunch --join TOKEN'.
A mesh without encryption has no tokens: use 'weave launch HOST'.

Run 'weave help launch' or 'weave help invite' for details."""


@command("setup", needs=Needs.NOTHING)
def setup() -> None:
    """Build the image for the router, plugin and proxy.

    The image is built from this installation; nothing is downloaded. 'weave launch' and 'weave stop' do this
    automatically if the image is missing or outdated.
    """
    import platform

    from weave_cli.cli.framework.engine_check import check_engine
    from weave_cli.cli.framework.remote import ensure_helper_image
    from weave_cli.cli.framework.session import any_docker_session
    from weave_cli.deploy.image.architecture import find_foreign_architecture
    from weave_cli.deploy.image.builder import ensure_image
    from weave_cli.deploy.proxy_bypass import bypass_proxy

    bypass_proxy(read_settings())
    with any_docker_session() as (docker, settings, progress):
        check_engine(settings, get_output().notice)
        if platform.system() == "Linux" and not find_foreign_architecture(settings):
            ensure_image(docker, progress)
        else:  # cannot build the image, but the Docker host may have it
            ensure_helper_image(settings, progress)


@command("version", needs=Needs.NOTHING)
def version() -> None:
    """Show the versions of weave and its daemons.

    Also reports daemons that run a different build than this command, even if the version is the same.
    """
    from weave_cli.cli.versions import show_versions

    show_versions()


@command("completion", needs=Needs.NOTHING)
@click.argument("shell", type=click.Choice(("bash", "zsh", "fish")))
def completion(*, shell: str) -> None:
    """Print the completion script for a shell."""
    script = render(shell, click.get_current_context().find_root().command)
    get_output().emit("CompletionScript", {"text": script}, text=script)


@command("help", needs=Needs.NOTHING)
@click.option("-a", "--all", "shows_all", is_flag=True, help="List all commands, not only the everyday ones")
@click.argument("name", metavar="[COMMAND]", required=False, shell_complete=command_names)
@click.argument("subcommand", required=False)
@click.pass_context
def show_help(context: click.Context, *, shows_all: bool, name: str | None, subcommand: str | None) -> None:
    """Show help for weave or a command."""
    context.meta[ALL_COMMANDS] = shows_all
    is_about_joining = name is not None and name.lower() == "join"
    text = _JOINING if is_about_joining else _find_page(context.find_root(), name, subcommand).get_help()
    get_output().emit("Help", {"text": text}, text=f"{text}\n")


def _find_page(root: click.Context, name: str | None, subcommand: str | None) -> click.Context:
    if name is None:
        return root
    assert isinstance(root.command, click.Group)
    named = root.command.get_command(root, name)
    if named is None:
        raise unknown_command(name)
    page = click.Context(named, info_name=name, parent=root)
    if isinstance(named, click.Group) and (nested := named.get_command(page, subcommand or "")):
        return click.Context(nested, info_name=subcommand, parent=page)
    return page
