"""What the subcommands of `weave discovery` do."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from weave_cli.attach.records import map_shared_network_ids
from weave_cli.base.clock import poll
from weave_cli.base.constants import DISCOVERY_SOCKET
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import DockerError, RouterError, UsageError
from weave_cli.base.fixes import Message
from weave_cli.base.interrupts import FINISHED, uninterruptible
from weave_cli.base.settings import Settings, read_settings
from weave_cli.cli.doctor.checks.discovery import SELINUX_REMEDY, find_network_problem, list_problems
from weave_cli.cli.framework.output_options import get_output
from weave_cli.cli.framework.session import docker_session
from weave_cli.cli.output.console import format_list
from weave_cli.deploy.config.stored_limit import read_only_networks
from weave_cli.diagnosis.host_states import list_hosts
from weave_cli.diagnosis.services import UNREACHABLE, list_services
from weave_cli.engine.connection.client import open_docker, read_info
from weave_cli.local.router_call import call_router
from weave_cli.local.status import read_report
from weave_cli.net.only_networks import Use, describe_refusal, format_option
from weave_cli.router_api.container_calls import (
    disable_discovery,
    enable_discovery,
    list_discovery,
    list_shared_prefixes,
    put_shared_prefixes,
)
from weave_cli.router_api.discovery import DEFAULT_PREFIXES, DiscoveryStatus, has_prefix, parse_prefixes

_READY_TIMEOUT_S: Final = 5.0
_POLL_S: Final = 0.1
_MOUNT_POINT: Final = "/discovery"


def enable(*, network: str, label_prefix: tuple[str, ...], real_names: bool | None) -> None:
    """Serve a network. Settings that are not given keep their values."""
    prefixes: Sequence[str] = parse_prefixes(label_prefix)
    with docker_session() as (docker, settings, progress):
        if (current := _read_networks(settings).get(network)) and not prefixes:
            prefixes = current["labelPrefixes"]
        if real_names is None:
            real_names = bool(current and current["realNames"])
        ids = map_shared_network_ids(docker)
        _check_listed(network, is_known=network in ids)
        if network not in ids:
            raise UsageError(
                f"{network!r:.80} is not a weave network that spans hosts",
                hint=f"Use one of {', '.join(sorted(ids))}, or create it with 'weave network create'.",
            )
        has_selinux = "name=selinux" in (read_info(docker).get("SecurityOptions") or ())
        shared = _read_shared_prefixes()
        progress.progress("waiting for the other hosts")
        with uninterruptible(FINISHED):
            call = enable_discovery(network, ids[network], prefixes, has_real_names=real_names)
            call_router(lambda api: api.send(call), settings)
            status = _wait_until_ready(network, settings)
    socket = f"unix://{_MOUNT_POINT}/{DISCOVERY_SOCKET}"
    _emit(
        [status],
        f"Discovery is enabled for network {network} on this host.\n"
        f"  Mount:      -v {status['directory']}:{_MOUNT_POINT}:ro\n"
        f"  Traefik:    --providers.docker.endpoint={socket}\n"
        f'  Prometheus: docker_sd_configs: [{{host: "{socket}"}}]\n'
        f"  Labels:     {_format_prefixes(status['labelPrefixes'])}\n"
        f"  Names:      {'as in Docker' if real_names else 'NAME.HOST'}\n",
        shared,
    )
    _report_dropped_prefixes(status, current)
    if has_selinux:
        get_output().notice(
            f"Docker uses SELinux, so the container that reads the socket needs {SELINUX_REMEDY}."
        )


def _check_listed(network: str, *, is_known: bool) -> None:
    """Explain a network that `--only-networks` excludes. The automatic one can still be served."""
    listed = read_only_networks()
    if not listed or network in listed:
        return
    if not is_known:
        raise describe_refusal(Use.OTHER_NETWORK, listed)
    get_output().notice(
        f"WARNING: this host cannot reach the containers on {network}, because of {format_option(listed)}."
    )


def _report_dropped_prefixes(status: DiscoveryStatus, before: DiscoveryStatus | None) -> None:
    prefixes = status["labelPrefixes"]
    former = before["labelPrefixes"] if before else DEFAULT_PREFIXES
    if dropped := [prefix for prefix in former if not has_prefix(prefix, prefixes)]:
        labels = _format_prefixes(dropped)
        options = " ".join(f"--label-prefix {prefix}" for prefix in (*dropped, *prefixes))
        summary = "WARNING: these labels are no longer shared" if before else "These labels are not shared"
        get_output().notice(
            f"{summary}, because --label-prefix replaces the list: {labels}\n"
            f"To share them too: weave discovery enable {options} {status['network']}"
        )


def disable(*, network: str) -> None:
    settings = read_settings()
    if network in _read_networks(settings):
        call_router(lambda api: api.send(disable_discovery(network)), settings)
    else:
        get_output().notice(
            f"Discovery is not enabled for {network!r:.80} on this host.", NoticeCode.NOTHING_TO_DO
        )


def share(prefixes: Sequence[str]) -> None:
    added = parse_prefixes(prefixes)
    current = _require_shared_prefixes()
    _put_shared_prefixes([*current, *(prefix for prefix in added if not has_prefix(prefix, current))])


def unshare(prefixes: Sequence[str]) -> None:
    removed = parse_prefixes(prefixes)
    kept = [prefix for prefix in _require_shared_prefixes() if not has_prefix(prefix, removed)]
    if covered := [prefix for prefix in removed if has_prefix(prefix, kept)]:
        raise UsageError(
            f"{_format_prefixes(covered)} would still be shared under a shorter prefix",
            hint=f"Unshare one of these instead: {' '.join(kept)}",
        )
    _put_shared_prefixes(kept)


def _read_shared_prefixes() -> list[str] | None:
    return call_router(lambda api: api.send(list_shared_prefixes()), read_settings())


def _require_shared_prefixes() -> list[str]:
    _read_networks(read_settings())  # explains a router without discovery
    if (prefixes := _read_shared_prefixes()) is None:
        raise UsageError(
            "this host shares the labels that other hosts choose",
            hint="Only a host with --only-networks limits them. If it has that option, run 'weave relaunch'.",
        )
    return prefixes


def _put_shared_prefixes(prefixes: Sequence[str]) -> None:
    call_router(lambda api: api.send(put_shared_prefixes(prefixes)), read_settings())
    get_output().notice(_describe_shared(prefixes))


def _describe_shared(prefixes: Sequence[str]) -> str:
    return f"Label prefixes that other hosts may choose: {_format_prefixes(prefixes) or 'none'}"


def show() -> None:
    networks = list(_read_networks(read_settings()).values())
    rows = [
        (
            status["network"],
            str(status["containers"]),
            status["directory"],
            _format_prefixes(status["labelPrefixes"]),
        )
        for status in networks
    ]
    shared = _read_shared_prefixes()
    _emit(networks, format_list(("NETWORK", "CONTAINERS", "DIRECTORY", "LABELS"), rows), shared)
    if shared is not None:
        get_output().notice(_describe_shared(shared))
    for status in networks:
        warn_if_network_changed(status["network"])
    if networks:
        with suppress(RouterError):  # the list has been printed
            _warn_of_unreachable_containers(networks)


def _warn_of_unreachable_containers(networks: Sequence[DiscoveryStatus]) -> None:
    """The count may include them, because their routes are held for a while."""
    report = read_report(read_settings())
    lost = [each for each in list_services(report, list_hosts(report)) if each.state == UNREACHABLE]
    for status in networks:
        if hosts := ", ".join(
            sorted({each.host.label for each in lost if status["networkId"] in each.networks})
        ):
            get_output().notice(f"WARNING: {status['network']} has unreachable containers on {hosts}.")


def warn_if_network_changed(network: str) -> None:
    """Warn if discovery still serves a former network of this name."""
    settings = read_settings()
    with suppress(DockerError, RouterError):  # the user may lack access to Docker, or the router discovery
        if status := _read_networks(settings).get(network):
            shared = map_shared_network_ids(open_docker(settings))
            if problem := find_network_problem(status, shared):
                get_output().notice(Message(f"WARNING: {problem.message}: {problem.why}.\nFix:", problem.fix))


def _format_prefixes(prefixes: Sequence[str]) -> str:
    return " ".join(f"{prefix}*" for prefix in prefixes)


def _emit(networks: list[DiscoveryStatus], text: str, shared: list[str] | None) -> None:
    output = get_output()
    output.emit("Discovery", {"networks": networks, "sharedPrefixes": shared}, text=text)
    for status in networks:
        for problem in list_problems(status):
            output.notice(f"WARNING: {problem.message}: {problem.why}. See 'weave doctor'.")


def _wait_until_ready(network: str, settings: Settings) -> DiscoveryStatus:
    for _ in poll(_READY_TIMEOUT_S, _POLL_S):
        networks = _read_networks(settings)
        if network not in networks:
            raise RouterError(f"another command has disabled discovery for network {network}")
        if networks[network]["ready"]:
            break
    return networks[network]


def _read_networks(settings: Settings) -> dict[str, DiscoveryStatus]:
    networks = call_router(lambda api: api.send(list_discovery()), settings)
    if networks is None:
        raise RouterError(
            "the router does not support discovery: it runs with --no-dns",
            hint="Run 'weave relaunch --unset no-dns'.",
        )
    return {status["network"]: status for status in networks}
