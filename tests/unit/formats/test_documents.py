"""Documents and identifiers that are only written, so no sample covers them."""

from __future__ import annotations

import json

from tests.unit.formats.format import RECORD
from weave_cli.cli.doctor.connectivity.actions import _to_json
from weave_cli.cli.doctor.connectivity.results import Loss, ProbeResult, TargetResult
from weave_cli.router.discovery.catalog import merge_listings
from weave_cli.router.discovery.messages import ListedContainer, Listing, Topic
from weave_cli.router_api.discovery import ContainerDetails


def test_the_result_of_a_connectivity_test():
    result = TargetResult(
        host="host2",
        address="10.32.0.5",
        probes=(ProbeResult(probe="name", passed=False, detail="timed out"),),
        loss=Loss(leg="dns", reason="no response", fix="weave doctor"),
        notice="slow",
        network="shop",
    )
    assert json.loads(json.dumps(_to_json(result))) == {
        "host": "host2",
        "address": "10.32.0.5",
        "probes": [{"probe": "name", "passed": False, "detail": "timed out"}],
        "loss": {"leg": "dns", "reason": "no response", "mend": "weave doctor"},
        "notice": "slow",
        "network": "shop",
        "skipped": "",
    }


def test_discovery_identifies_a_cloned_container_by_its_host_and_addresses():
    def list_ids(*changes):
        listings = []
        for change in changes:
            record = RECORD._replace(id="ab" * 32, endpoints=(RECORD.endpoints[0]._replace(**change),))
            containers = (ListedContainer(record=record, details=ContainerDetails()),)
            listing = Listing(
                topic=Topic(network_id="id-shop", prefixes=()), digest="", containers=containers, omitted=()
            )
            listings.append(("host1", listing))
        return [*merge_listings(listings, has_real_names=False)]

    assert len(list_ids({}, {"addresses": (5,)}, {"addresses": (6,)})) == 3
    assert list_ids({}, {"is_fixed": True}) == list_ids({}, {})
