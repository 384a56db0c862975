"""Checks for leftovers of crashes, interrupted commands and Weave Net."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Sequence

from weave_cli.base.constants import BRIDGE, HOST_LINK_PREFIX, TEST_LABEL
from weave_cli.base.escaping import quote_word
from weave_cli.base.fixes import Fix, advise, decide
from weave_cli.base.lock import CONNECTIVITY_TEST, is_owner_locked
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.doctor.daemon_commands import format_resume
from weave_cli.diagnosis.findings import Finding, failure, ok, warning
from weave_cli.engine.connection.client import Docker, get_live
from weave_cli.engine.container_values import read_row_name
from weave_cli.engine.lookup import list_container_rows
from weave_cli.host.netlink.links import Link, list_links
from weave_cli.net.networks import AUTOMATIC


def check_leftovers(context: CheckContext) -> Iterable[Finding]:
    abandoned = _list_abandoned(get_live(context.docker))
    findings = find_leftovers(
        list_links(), abandoned, format_resume(context), is_launched=context.is_launched
    )
    return list(findings) or [ok("leftovers.none", "no leftovers found")]


def _list_abandoned(client: Docker) -> list[str]:
    """Return the containers of connectivity tests that no longer run."""

    def list_names() -> set[str]:
        return set(map(read_row_name, list_container_rows(client, all=True, filters={"label": TEST_LABEL})))

    names = list_names()
    if not names or is_owner_locked(CONNECTIVITY_TEST):
        return []
    # Their test may have ended since they were listed.
    return sorted(names & list_names())


def find_leftovers(
    links: Sequence[Link], test_containers: Sequence[str], start: Fix, *, is_launched: bool
) -> Iterator[Finding]:
    in_use = {link.master for link in links if link.name not in AUTOMATIC.uplinks}
    for link in links:
        pid = link.name.removeprefix(HOST_LINK_PREFIX)
        delete = f"ip link del {quote_word(link.name)}"
        if link.name.startswith(HOST_LINK_PREFIX) and pid.isdigit() and not os.path.exists(f"/proc/{pid}"):
            yield warning(
                "leftovers.pair",
                f"network device {link.name} belongs to a process that has exited",
                why="if a container shared that process's network, it may now have a duplicate address",
                fix=decide("Such a container loses its weave interface", delete),
            )
        elif link.name == "datapath" or link.name.startswith("vethwe-"):
            yield failure(
                "leftovers.foreign",
                f"network device {link.name} belongs to another weave router",
                why="the routers cannot run at the same time",
                fix=advise("A reset disconnects its containers. Run 'weave reset' with that installation.")
                + decide("Deleting the device disconnects its containers", delete, when="If it is gone"),
            )
        elif link.name == BRIDGE and not is_launched and link.index not in in_use:
            yield warning(
                "leftovers.bridge",
                "there is a weave bridge without router or containers",
                why="a reset was interrupted, or the router's container was removed",
                fix=start + decide("Or discard this host's addresses, options and keys", "weave reset"),
            )
    for container in test_containers:
        yield warning(
            "leftovers.test",
            f"container {container} is left from an interrupted connectivity test",
            why="it keeps an address",
            fix=decide("This deletes the container", f"docker rm -f {container}"),
        )
