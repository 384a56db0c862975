"""Docker: whether it answers, is new enough, has a bridge for weaveDNS, and has the current image."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Literal

from weave_cli.addresses import Cidr
from weave_cli.doctor.findings import Finding, failure, note, ok, warning
from weave_cli.names import BRIDGE, PLUGIN_CONTAINER, PROXY_CONTAINER, image_name


@dataclass(frozen=True, slots=True, kw_only=True)
class DockerFacts:
    """problem and hint: why Docker cannot be used; empty if it can."""

    problem: str = ""
    hint: str = ""
    version: str = ""
    api_version: str = ""
    bridge: str = "docker0"
    bridge_address: str | None = None
    wants_dns: bool = True
    """False if the router was launched without weaveDNS."""
    on_our_bridge: Cidr | None = None
    """What Docker itself gives out on the bridge `weave` (`dockerd --bridge=weave`)."""
    allocated: Cidr | None = None
    """The range that the router gives out."""


def check_docker(facts: DockerFacts) -> Iterator[Finding]:
    if facts.problem:
        yield failure(
            "docker.answers",
            facts.problem,
            why="weave cannot be launched or stopped without Docker",
            mend=facts.hint or "systemctl start docker",
        )
    else:
        yield ok("docker.answers", f"Docker Engine {facts.version}, API {facts.api_version}")
    if facts.bridge_address is not None:
        yield ok("docker.bridge", f"{facts.bridge} has the address {facts.bridge_address}")
    elif facts.problem:  # Docker creates the bridge when it starts
        yield note("docker.bridge", f"the bridge {facts.bridge} was not checked: needs Docker")
    elif facts.wants_dns:
        yield failure(
            "docker.bridge",
            f"the bridge {facts.bridge} has no address",
            why="weaveDNS listens on that address",
            mend="export DOCKER_BRIDGE=<Docker's bridge>, or weave launch --no-dns",
        )
    else:
        yield note("docker.bridge", f"the bridge {facts.bridge} has no address; weaveDNS is off")
    if facts.on_our_bridge is not None and facts.allocated is not None:
        yield from _check_range(facts.on_our_bridge, facts.allocated)


def _check_range(dockers: Cidr, ours: Cidr) -> Iterator[Finding]:
    if dockers.network.overlaps(ours.network):
        yield warning(
            "docker.range",
            f"Docker gives out {dockers} on the bridge {BRIDGE}, which overlaps with weave's range {ours}",
            why="two containers may get the same address",
            mend="dockerd --fixed-cidr=<outside of it>; or weave reset, another --ipalloc-range, everywhere",
        )


def check_image(
    state: Literal["missing", "stale", "aged", "current"], outdated: Sequence[str]
) -> Iterator[Finding]:
    """outdated: our running containers that use an older image."""
    name = image_name()
    if state == "current":
        yield ok("image.current", f"{name} is of this installation")
    elif state == "missing":
        yield note("image.current", f"{name} is not made yet; the next launch makes it", mend="weave setup")
    elif state == "aged":
        yield note(
            "image.current", f"{name} has older system libraries than this host; the next launch updates it"
        )
    else:
        yield warning(
            "image.current",
            f"{name} was built from another installation",
            why="it is outdated; the next launch builds a new one, which takes a while",
            mend="weave setup",
        )
    for container in outdated:
        component = {PLUGIN_CONTAINER: "plugin", PROXY_CONTAINER: "proxy"}.get(container, "router")
        yield warning(
            "image.in-use",
            f"container {container} runs an older image than {name}",
            why="commands and daemons of different versions may be incompatible",
            mend=f"weave stop-{component}; weave launch-{component} (with the options of the last launch)",
        )
