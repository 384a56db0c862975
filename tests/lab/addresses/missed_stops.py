"""Tracks the cause of a wrong refusal of `weave network rm` that docs/reference/networks.md allows.

A plugin that stops together with a network's last container misses its end, and reports the network as used
for up to two minutes.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from tests.lab.addresses.consistency import Host
from tests.lab.addresses.random_steps import Part, Round

#: The router's own check ends it, so the lab's faster reconciliation in the plugin does not help.
_NOTICED_AFTER_S: Final = 120.0
#: Until the plugin's second reconciliation, the interfaces of the missed containers keep the bridge in use.
_CLEANED_AFTER_S: Final = 24.0


class MissedStops:
    def __init__(self) -> None:
        self._missed_at: dict[tuple[str, str], float] = {}
        """By host and network."""

    def note_round(self, steps: Round, before: Sequence[Host], after: Sequence[Host], now: float) -> None:
        restarted = {before[step.host - 1].name for step in steps if Part.ROUTER in step.stops}
        for name, network in self.list_recent(now):
            if name in restarted:  # its wait begins again
                self._missed_at[name, network] = now
        for step in steps:
            if Part.PLUGIN in step.stops:
                host = before[step.host - 1]
                runs = (other for other in steps if other.host == step.host and "docker run" in other.command)
                for network in _list_used_networks(host) | {run.network for run in runs}:
                    self._missed_at[host.name, network] = now
        used = {(host.name, network) for host in after for network in _list_used_networks(host)}
        for key in used & self._missed_at.keys():
            if now - self._missed_at[key] > _CLEANED_AFTER_S:
                del self._missed_at[key]

    def list_recent(self, now: float) -> set[tuple[str, str]]:
        """Each host whose plugin may still report a network as used, with that network."""
        return {key for key, missed_at in self._missed_at.items() if now - missed_at < _NOTICED_AFTER_S}


def _list_used_networks(host: Host) -> set[str]:
    return {endpoint.network for container in host.containers for endpoint in container.endpoints}
