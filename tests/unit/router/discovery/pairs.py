"""Two hosts that exchange discovery messages, without sockets."""

from __future__ import annotations

from tests.fakes.records import make_record
from weave_cli.base.peer_names import PeerName
from weave_cli.router.discovery.messages import Listing, Topic, Unchanged, decode_message
from weave_cli.router.discovery.publisher import Publisher
from weave_cli.router.discovery.subscription import Subscription
from weave_cli.router_api.discovery import DEFAULT_PREFIXES, ContainerDetails

US, THEM, OLD = PeerName(1), PeerName(2), PeerName(3)
TOPIC = Topic("id-shop", DEFAULT_PREFIXES)


class Pair:
    """We subscribe to THEM. OLD never responds. A container's interface has its name."""

    def __init__(self, *names):
        self.now = 0.0
        self.uids, self.silent = {THEM: 1, OLD: 1}, set[PeerName]()
        self.sent: list[bytes] = []
        self.subscription = Subscription(TOPIC, [THEM], 0)
        self.restart()
        for name in names:
            self.put(name)

    def restart(self, *interfaces):
        self.interfaces = set(interfaces)
        self.uids[THEM] += 1
        self.publisher = Publisher(interfaces, self.interfaces.__contains__, self.now)

    def put(self, name, labels=None, **fields):
        self.publisher.put(make_record(name, **fields), ContainerDetails(labels=labels or {}), self.now)

    def run(self, seconds=0.5):
        """Return the names of the listed containers after this time."""
        for _ in range(int(seconds * 2)):
            self.now += 0.5
            for peer, request in self.subscription.take_requests(self.uids, self.now):
                if peer == THEM:
                    assert decode_message(request.encode()) == request
                    self.publisher.subscribe(US, request, self.now, is_local=False)
            for _, response in self.publisher.take_messages(self.now):
                self.sent.append(response.encode())
                message = decode_message(self.sent[-1])
                assert isinstance(message, Listing | Unchanged)
                self.subscription.receive(THEM, message, self.now)
            self.subscription.settle(self.silent, self.now)
        listing = self.subscription.listings.get(THEM)
        return listing and [container.record.name for container in listing.containers]
