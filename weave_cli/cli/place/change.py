"""Compares a new placement with this host's last one, and builds the record that the router shares."""

from __future__ import annotations

import secrets
from collections.abc import Collection, Iterator, Mapping, Set
from typing import Final, NamedTuple

from weave_cli.cli.place.compose import Config, ProjectError
from weave_cli.cli.place.declaration import Declaration
from weave_cli.cli.place.other_hosts import Holder, OtherHosts
from weave_cli.router_api.placements import CutOff, PlacedService, Placement, Takeover

#: A host that has been absent may repeat a takeover long after it was settled.
_MAX_SETTLED: Final = 64


class Change(NamedTuple):
    services: Mapping[str, Config]
    keys: Mapping[str, tuple[str, ...]]
    """The digests of each service's data."""
    declaration: Declaration | None
    last: Placement | None
    adopted: Mapping[str, bool]
    """Without a last placement: whether each service runs here, as far as an older override shows that."""
    cut_offs: Collection[CutOff]
    others: OtherHosts
    mounting: Collection[str] = ()
    """The services with a volume or directory that can be written, even if it has only settings here."""

    def find_last(self, name: str) -> PlacedService | None:
        """Return what a service was at the last placement. A renamed one is recognized by its data."""
        former = self.last.services if self.last else ()
        renamed = (each for each in former if self._is_former_name(each.name, name, each.data))
        same = next((each for each in former if each.name == name), None)
        is_unchanged = same and not (self.keys[name] and set(same.data).isdisjoint(self.keys[name]))
        return same if is_unchanged else next(renamed, same)

    def _is_former_name(self, other: str, name: str, data: Collection[str]) -> bool:
        """Whether this data of another service is now that of `name`. The two may also just share it."""
        return bool(set(data).intersection(self.keys[name]).difference(self.keys.get(other, ())))

    def was_here(self, name: str) -> bool | None:
        """None if the service had no placement."""
        last = self.find_last(name)
        return last.is_here if last else self.adopted.get(name)

    def list_cut_offs(self, name: str) -> list[CutOff]:
        last = self.find_last(name)
        return [cut for cut in self.cut_offs if cut.service == (last.name if last else name)]

    def is_arriving(self, name: str) -> bool:
        return not self.was_here(name) or bool(self.list_cut_offs(name))

    def list_holders(self, name: str) -> list[Holder]:
        return [
            holder
            for holder in self.others.list_holders(name, self.keys[name])
            if holder.service == name
            or self._is_former_name(holder.service, name, self.others.list_data(holder))
        ]

    def has_data(self, name: str) -> bool:
        """Another host may know better, as when only it has the image."""
        return bool(self.keys[name]) or any(map(self.others.list_data, self.list_holders(name)))

    def may_arrive_without_data(self, name: str) -> bool:
        """A host may have written into a directory from Git since it last announced its data."""
        return self.is_arriving(name) and (self.has_data(name) or name in self.mounting)

    def list_declared(self, name: str) -> Set[str]:
        return self.declaration.hosts[name] if self.declaration else frozenset()

    def repeat_last(self, former: Mapping[str, bool]) -> frozenset[str]:
        """Return this host's services if the project declares none. former: as in an older override."""
        if self.last is None and not former:
            raise ProjectError(
                "the project declares no hosts, and has not been placed on this one",
                hint="Add x-weave-hosts to its file, or name this host's services: weave place SERVICE...",
            )
        choices = {name: self.was_here(name) if self.last else former.get(name) for name in self.services}
        here = frozenset(name for name, is_here in choices.items() if is_here)
        for name, is_here in choices.items():
            if is_here is None and not self.list_holders(name):
                raise ProjectError(
                    f"service {name} is new, and has no host",
                    hint="Name this host's services again, with or without it: weave place "
                    + (" ".join(sorted(here)) or "--none"),
                )
        return here

    def list_replaced(self, name: str) -> list[Holder]:
        """Return the copies that `--force` replaces. Replicas that the user wants are never among them."""
        if not self.may_arrive_without_data(name):
            return []
        declared, holders = self.list_declared(name), self.list_holders(name)
        live = {each.peer for each in holders if not self.others.is_superseded(each)}
        if self.declaration:
            replaces_live = live.isdisjoint(declared)
        else:
            takers = {cut.host for cut in self.list_cut_offs(name)}
            replaces_live = len(live) == 1 and live <= takers | self.others.absent.keys()
        # An earlier takeover ends if its host gives the service up, so this one repeats it.
        spared = declared if replaces_live else {*declared, *live}
        return [each for each in holders if each.peer not in spared]

    def build(self, base: Placement, here: Set[str], on_weave: Set[str], *, force: bool) -> Placement:
        """Complete a placement that has its name, networks and source."""
        takeovers = [*self._keep_takeovers(here), *(self._list_takeovers(here) if force else ())]
        services = (
            PlacedService(
                name=name,
                is_here=name in here,
                data=self.keys[name],
                is_replica=name in here and self._is_replica(name, takeovers, force=force),
                is_on_weave=name in on_weave,
                restored=self._find_restored(name) if name in here else "",
            )
            for name in sorted(self.services)
        )
        settled = (*(self.last.settled if self.last else ()), *(cut.id for cut in self.cut_offs))
        return base._replace(
            services=tuple(services),
            is_declared=self.declaration is not None,
            takeovers=tuple(takeovers),
            settled=settled[-_MAX_SETTLED:],
        )

    def _list_takeovers(self, here: Set[str]) -> Iterator[Takeover]:
        for name in sorted(here):
            owner = self.services[name].get("network_mode", "").removeprefix("service:")
            for peer, service in self.list_replaced(name):
                yield Takeover(secrets.token_hex(6), peer, service, name)
                # Clients reach the old copy through the service whose network it uses.
                if owner in here and self.is_arriving(owner) and not self.list_replaced(owner):
                    if peer not in self.list_declared(owner):
                        yield Takeover(secrets.token_hex(6), peer, owner, owner)

    def _keep_takeovers(self, here: Set[str]) -> Iterator[Takeover]:
        successors = {last.name: name for name in here if (last := self.find_last(name))}
        for takeover in self.last.takeovers if self.last else ():
            name = successors.get(takeover.successor)
            if name is None or takeover.host in self.list_declared(name):
                continue
            old = self.others.placements.get(takeover.host)
            is_open = old is None or old.is_affected_by(takeover)
            if is_open and takeover.host in self.others.nicknames and not self.list_cut_offs(name):
                yield takeover._replace(successor=name)

    def _is_replica(self, name: str, takeovers: Collection[Takeover], *, force: bool) -> bool:
        if self.declaration:
            return len(self.list_declared(name)) > 1
        replaced = {Holder(takeover.host, takeover.service) for takeover in takeovers}
        copies = [each for each in self.list_holders(name) if not self.others.is_superseded(each)]
        last = self.find_last(name)
        if last and not self.is_arriving(name) and (last.is_replica or not force):
            return last.is_replica  # hosts that were apart may have placed it twice, which status reports
        return not replaced.issuperset(copies)

    def _find_restored(self, name: str) -> str:
        last = self.find_last(name)
        return next((cut.id for cut in self.list_cut_offs(name)), last.restored if last else "")
