"""Which changes of a definition a host with `--only-networks` leaves to its operator. No I/O."""

from __future__ import annotations

from weave_cli.base.constants import ISOLATED_OPTION
from weave_cli.net.container_isolation import list_restrictions
from weave_cli.net.network_definition import Definition


def list_unaccepted_changes(accepted: Definition, latest: Definition) -> tuple[str, ...]:
    """The settings of the latest definition that need the operator's consent, as KEY=VALUE.

    The host follows a removal and added restrictions. It also follows `allocated_from`, because an address
    must have the same counterpart on all hosts. Every other option waits, since options set the containers'
    addresses, routes and MTU.
    """
    if latest.is_removed:
        return ()
    before = dict(accepted.options)
    after = dict(latest.options)
    changed = {key for key in before | after if before.get(key) != after.get(key)} - {ISOLATED_OPTION}
    if not list_restrictions(before, is_internal=False) <= list_restrictions(after, is_internal=False):
        changed.add(ISOLATED_OPTION)
    changes = [f"subnet={latest.subnet}"] if latest.subnet != accepted.subnet else []
    if accepted.is_internal and not latest.is_internal:
        changes.append("internal=false")
    return (*changes, *(f"{key}={after.get(key, 'none')}" for key in sorted(changed)))
