"""Decides which placements this host shares and accepts, and which of its services are taken over. No I/O."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping

from weave_cli.router_api.placements import CutOff, HostPlacements, Source


def restrict(host: HostPlacements, listed: Collection[str]) -> HostPlacements:
    """Return the part that may pass between this host and the others. listed: by `--only-networks`."""

    def select(networks: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(name for name in networks if not listed or name in listed)

    placements = (
        placement._replace(
            networks=select(placement.networks), services=tuple(placement.here.values()), source=Source()
        )
        for placement in host.placements
        if not listed or select(placement.networks)
    )
    cut_offs = (
        cut._replace(networks=select(cut.networks))
        for cut in host.cut_offs
        if not listed or select(cut.networks)
    )
    return HostPlacements(tuple(placements), tuple(cut_offs))


def list_new_cut_offs(
    us: str,
    own: HostPlacements,
    others: Mapping[str, HostPlacements],
    has_containers: Callable[[str, str], bool],
) -> Iterator[CutOff]:
    """Yield the takeovers of this host's services that it has neither noted nor settled.

    has_containers: takes a project and a service. It decides for a project that was placed by hand.
    """
    noted = {(cut.host, cut.project, cut.service, cut.id) for cut in own.cut_offs}
    for peer, other in others.items():
        for taker in other.placements:
            placement = own.find(taker.project)
            for takeover in (each for each in taker.takeovers if each.host == us):
                if (peer, taker.project, takeover.service, takeover.id) in noted:
                    continue
                if placement is None:
                    is_affected = has_containers(taker.project, takeover.service)
                else:
                    is_affected = placement.is_same_project(taker) and placement.is_affected_by(takeover)
                if is_affected:
                    networks = sorted({*taker.networks, *(placement.networks if placement else ())})
                    yield CutOff(takeover.id, taker.project, takeover.service, peer, tuple(networks))
