"""Messages of the gossip channel `discovery`. A listing that is accepted can be served."""

from __future__ import annotations

import json

from tests.fakes.records import make_record
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.router.discovery.catalog import format_inspection, format_summary, merge_listings
from weave_cli.router.discovery.messages import (
    ListedContainer,
    Listing,
    Subscribe,
    Topic,
    Unchanged,
    decode_message,
    make_listing,
)
from weave_cli.router_api.discovery import ContainerDetails


def seeds() -> list[bytes]:
    topic = Topic("id-shop", ("traefik.",))
    details = ContainerDetails(image="nginx", created=1 << 30, ports=("80/tcp",), labels={"a": "\ud800"})
    listing = make_listing(topic, (ListedContainer(make_record("\ud800"), details),), ("large",))
    return [message.encode() for message in (Subscribe(topic, ""), Unchanged(topic), listing)]


def check(data: bytes) -> None:
    try:
        message = decode_message(data)
    except RemoteProtocolError:
        return
    if isinstance(message, Listing):
        for container in merge_listings([("host2", message)], has_real_names=False).values():
            json.dumps([format_summary(container, "shop"), format_inspection(container, "shop")]).encode()
