"""Runs a command on the Docker host, with this machine's terminal, input and environment variables."""

from __future__ import annotations

import json
import shutil
import sys
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from weave_cli.base.constants import CONTENT_LABEL, PLUGIN_CONTAINER, image_name
from weave_cli.base.error_codes import Code, ExitStatus, NoticeCode
from weave_cli.base.errors import DockerError, HostError, WeaveError
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings, forwarded_environment
from weave_cli.cli.framework.location import Needs, RemoteCommand
from weave_cli.cli.framework.output_options import get_output
from weave_cli.cli.output.console import write_file
from weave_cli.cli.output.progress import Progress
from weave_cli.deploy.config.extra_options import resolve_variables
from weave_cli.deploy.helper.helper_container import STDOUT, OnOutput, run_in_container, run_in_helper
from weave_cli.deploy.helper.helper_request import HelperRequest
from weave_cli.deploy.image.architecture import find_foreign_architecture
from weave_cli.deploy.image.builder import build_image, ensure_image, find_image, list_images
from weave_cli.deploy.image.recipe import find_content_id
from weave_cli.engine.connection.client import open_docker, read_info
from weave_cli.engine.connection.errors import QueryError
from weave_cli.engine.connection.support import check_supported
from weave_cli.engine.lookup import find_image_id, inspect_container


class RemoteCommandError(DockerError):
    """A command failed on the Docker host, and has already reported the reason on stderr."""

    def __init__(self, name: str, status: int) -> None:
        super().__init__(
            f"weave {name} failed with status {status} on the Docker host", code=Code.DOCKER_COMMAND
        )
        self.exit_status = status


def relay_output(stream: int, data: bytes) -> None:
    """Write output of the remote command to our stdout (1) or stderr (2)."""
    target = sys.stderr if stream == 2 else sys.stdout
    target.flush()
    target.buffer.write(data)
    target.buffer.flush()


def forward(
    settings: Settings, needs: Needs, command: RemoteCommand, *, on_output: OnOutput = relay_output
) -> int:
    """Run the command on the Docker host, relay its output, and return its exit status."""
    if command.output_path is not None:
        status, output = _capture(settings, needs, replace(command, output_path=None))
        if status == ExitStatus.SUCCESS:
            write_file(command.output_path, output)
        return status
    terminals = frozenset(name for name in ("stdout", "stderr") if getattr(sys, name).isatty())
    environment = resolve_variables(forwarded_environment())
    if terminals:
        size = shutil.get_terminal_size()
        environment |= {"COLUMNS": str(size.columns), "LINES": str(size.lines)}
    request = HelperRequest(
        arguments=tuple(command.arguments), environment=environment, input=command.stdin, terminals=terminals
    )
    with Progress(get_output().notice) as progress:

        def show(stream: int, data: bytes) -> None:
            progress.clear()
            on_output(stream, data)

        if command.starts_daemons:
            _update_image(settings, progress, is_dry_run=command.is_dry_run)
        return run_on_docker_host(settings, request, show, progress, needs_host=needs is Needs.HOST)


def _update_image(settings: Settings, reporter: Reporter, *, is_dry_run: bool) -> None:
    """Rebuild the image if libraries have been updated, which a helper container cannot do."""
    check_supported(read_info(settings))
    if not (content := find_content_id()) or not _find_image(settings, content):
        return
    if not is_dry_run:
        ensure_image(open_docker(settings), reporter)
    elif find_image(open_docker(settings)) == "aged":
        reporter.notice(
            f"System libraries have been updated, so the image {image_name()} would be rebuilt first."
            " This plan omits that, and the restart of daemons that a relaunch then needs.",
            NoticeCode.NOTE,
        )


def run_remotely(settings: Settings, needs: Needs, arguments: Sequence[str]) -> str:
    """Return what a command prints; raises RemoteCommandError, or KeyboardInterrupt if interrupted."""
    status, output = _capture(settings, needs, RemoteCommand(arguments=arguments))
    if status == ExitStatus.INTERRUPTED:
        raise KeyboardInterrupt
    if status != ExitStatus.SUCCESS:
        raise RemoteCommandError(arguments[0], status)
    return output.decode()


def run_remotely_as_json(settings: Settings, needs: Needs, arguments: Sequence[str]) -> dict[str, Any]:
    """Return the data of a command's JSON result; relays its notices and raises its error."""
    command = RemoteCommand(arguments=("--output=json", *arguments))
    status, output = _capture(settings, needs, command)
    try:
        document = json.loads(output)
    except ValueError:
        raise RemoteCommandError(arguments[0], status) from None
    # Another version may use codes that this one does not know.
    notices = {str(code): code for code in NoticeCode}
    codes = {str(code): code for code in Code}
    for text, code in zip(document["notices"], document["noticeCodes"], strict=True):
        get_output().notice(text, notices.get(code, NoticeCode.NOTE))
    error = document["error"]
    if error is not None:
        raise WeaveError(error["message"], hint=error["hint"], code=codes.get(error["code"]))
    data: dict[str, Any] = document["data"]
    return data


def _capture(settings: Settings, needs: Needs, command: RemoteCommand) -> tuple[int, bytes]:
    """Return the exit status and stdout of a remote command; its stderr is relayed."""
    chunks: list[bytes] = []

    def collect(stream: int, data: bytes) -> None:
        if stream == STDOUT:
            chunks.append(data)
        else:
            relay_output(stream, data)

    return forward(settings, needs, command, on_output=collect), b"".join(chunks)


def run_on_docker_host(
    settings: Settings, request: HelperRequest, on_output: OnOutput, reporter: Reporter, *, needs_host: bool
) -> int:
    """Run the request and return its exit status.

    Requests that do not need the whole host run in the plugin's container, which is much faster, provided
    that it was built from the same installation.
    """
    content = find_content_id()
    if not needs_host and content is not None and _plugin_has_content(settings, content):
        # In that container, Docker's socket is always at the default path.
        environment = {name: text for name, text in request.environment.items() if name != "DOCKER_HOST"}
        plugin_request = replace(request, environment=environment)
        status = run_in_container(settings, PLUGIN_CONTAINER, plugin_request, on_output)
        if status is not None:
            return status
    return run_in_helper(settings, _ensure_image(settings, content, reporter), request, on_output)


def ensure_helper_image(settings: Settings, reporter: Reporter) -> str:
    """Return the image for helper containers, after building it if the Docker host lacks it."""
    return _ensure_image(settings, find_content_id(), reporter)


def _ensure_image(settings: Settings, content: str | None, reporter: Reporter) -> str:
    check_supported(read_info(settings))
    if image := _find_image(settings, content):
        return image
    architecture = None if content is None else find_foreign_architecture(settings)
    if content is not None and architecture is None:
        return _build_image(settings, reporter)
    if architecture and (image := _find_image(settings, None)):
        return image
    raise HostError(
        f"Docker at {settings.docker_url} lacks image {image_name()}, which this machine cannot build"
        + (f" for {architecture}" if architecture else ""),
        hint="Run 'weave setup' on that host, with the same version of weave.",
        code=Code.IMAGE,
    )


def _plugin_has_content(settings: Settings, content: str) -> bool:
    try:
        plugin = inspect_container(settings, PLUGIN_CONTAINER)
    except QueryError:
        return False
    return bool(
        plugin
        and plugin["State"]["Status"] == "running"
        and (plugin["Config"].get("Labels") or {}).get(CONTENT_LABEL) == content
    )


def _find_image(settings: Settings, content: str | None) -> str | None:
    """Find this installation's image or, if this machine cannot build one, an image of the same version."""
    if content is None:
        return find_image_id(settings, image_name())
    return next((image.id for image in list_images(open_docker(settings), content)), None)


def _build_image(settings: Settings, reporter: Reporter) -> str:
    """Build the image here and import it into Docker, over the network if necessary."""
    reporter.notice(
        f"Building image {image_name()} in Docker at {settings.docker_url}, once for this installation.",
        NoticeCode.IMAGE_BUILT,
    )
    return build_image(open_docker(settings), reporter.progress)
