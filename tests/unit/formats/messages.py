"""The messages that only routers of `weave` exchange. Those of Go routers have their own vectors."""

from __future__ import annotations

import json
from typing import Any
from unittest.mock import Mock

from tests.unit.formats.format import (
    NETWORKS,
    NOW,
    ONE,
    RECORD,
    RING,
    THREE,
    TWO,
    WHOLE,
    Format,
    binary_message,
    gob_message,
    json_message,
    with_mocks,
)
from weave_cli.base.connection_failures import Failure, FailureCode, MergeObstacle, MeshSide, MeshSides
from weave_cli.base.errors import StoreError
from weave_cli.daemon.exit_record import ExitRecord, find_exit_record, format_exit_record
from weave_cli.net import join_messages
from weave_cli.net.addresses import parse_any_address
from weave_cli.net.host_keys import HostKey, seal
from weave_cli.net.join_token import Token, format_token, parse_token
from weave_cli.router.datapath import withdrawals
from weave_cli.router.datapath.vxlan import heartbeat, wireguard
from weave_cli.router.discovery import messages as discovery
from weave_cli.router.dns.records import messages as records
from weave_cli.router.dns.registry import gossip as names
from weave_cli.router.dns.registry.entries import NameEntry
from weave_cli.router.ipam import founding
from weave_cli.router.ipam.leases import messages as lease_messages
from weave_cli.router.ipam.merge import messages as merge_messages
from weave_cli.router.members import channel as members
from weave_cli.router.members.records import parse_record
from weave_cli.router.members.roster import Roster
from weave_cli.router.mesh import name_conflicts, rejections, whereabouts
from weave_cli.router.mesh.ipv6_notice import Ipv6Notice
from weave_cli.router.mesh.witnesses import Witnesses
from weave_cli.router.networks import host_reports
from weave_cli.router.networks import messages as networks
from weave_cli.router.peers import inquiry_messages as inquiries
from weave_cli.router_api.discovery import ContainerDetails
from weave_cli.router_api.network_copies import ConnectedContainer, Copy, CopyState

_KEY = HostKey(bytes(range(32)))
_GUEST = HostKey(bytes(range(32, 64))).public
_STAMP = records.Stamp(uid=11, version=4)
_TOPIC = discovery.Topic(network_id="id-shop", prefixes=("traefik.",))
_LISTED = discovery.ListedContainer(
    record=RECORD,
    details=ContainerDetails(
        image="nginx",
        created=1 << 30,
        ports=("80/tcp",),
        labels={"traefik.enable": "true"},
        network_of="ab" * 32,
    ),
)
_HEARTBEAT = heartbeat.Heartbeat(
    kind=heartbeat.HeartbeatKind.LARGE, uid=11, sender=ONE, destination=TWO, number=5
)
_LEASE_MESSAGE = {
    "host": THREE,
    "ballot": lease_messages.Ballot(round=5, proposer=ONE),
    "accepted": lease_messages.Ballot(round=4, proposer=TWO),
    "lease": lease_messages.Lease(
        seconds=60, voters=frozenset({ONE}), former=frozenset({TWO}), has_left=True, change=RING
    ),
    "stamp_ms": 1234,
    "ring": RING,
}
#: The meaning of `Flag`, which all samples have set, for each kind of message.
_LEASE_KINDS = {
    "PREPARE": {"is_forced": True},
    "PROMISE": {"is_closed": True},
    "ACCEPT": {"is_forced": True},
    "ACCEPTED": {"offers_vote": True},
    "REJECT": {},
}
_MERGE_KINDS = {
    kind: {} for kind in ("STATUS", "SIGHTING", "PREPARE", "PROMISE", "REFUSE", "COMMIT", "ABORT")
}
_MERGE_MESSAGE = {
    "seeds": (ONE,),
    "level": 2,
    "round": 9,
    "ring": RING,
    "members": frozenset({TWO}),
    "is_offered": True,
    "obstacle": MergeObstacle.OLDER_ROUTER,
}


def _encode(message: Any) -> bytes:
    return message.encode()


def _encode_gossip(message: Any) -> bytes:
    return message.encode(NOW)


def _each_kind(module: Any, kinds: dict[str, Any], fields: dict[str, Any]) -> Format:
    single = gob_message(None, module.encode_message, module.decode_message)
    return single._replace(
        value=[module.Message(kind=module.Kind[kind], **fields, **own) for kind, own in kinds.items()],
        write=lambda messages: [*map(single.write, messages)],
        read=lambda samples: [*map(single.read, samples)],
    )


def _decode_reports(data: bytes) -> Any:
    reports = with_mocks(
        host_reports.HostReports, ONE, host_reports.HostReport(uid=1, release=""), lambda _: 11
    )
    reports.channel = Mock()
    reports.on_gossip(data, NOW)
    return reports.current()[TWO]


def _decode_conflict(data: bytes) -> Any:
    ((conflict, seen),) = name_conflicts.decode_conflicts(data, NOW).items()
    return conflict, conflict.nickname, conflict.copy_uid, seen


def _conflict(original: str, copy: str) -> Format:
    conflict = name_conflicts.NameConflict(
        name=TWO, nickname="host2", original=original, copy=copy, since=1000, copy_uid=11
    )
    return json_message(
        (conflict, "host2", 11, NOW - 7),
        lambda _: name_conflicts.encode_conflicts({conflict: NOW - 7}, NOW).encode(),
        _decode_conflict,
    )


def _encode_question(names: Any) -> bytes:
    witnesses = with_mocks(Witnesses)
    witnesses.channel = Mock()
    witnesses.ask(ONE, names)
    return witnesses.channel.unicast.call_args.args[1]


def _encode_testimony(names: Any) -> bytes:
    witnesses = with_mocks(Witnesses, select_heard=set)
    witnesses.channel = Mock()
    witnesses.on_unicast(ONE, _encode_question(names), NOW)
    return witnesses.channel.unicast.call_args.args[1]


def _decode_witness(data: bytes) -> Any:
    """The names in a question or in a response."""
    names: set[int] = set()
    witnesses = Witnesses(select_heard=names.update, on_heard=lambda _, heard: names.update(heard))
    witnesses.on_unicast(ONE, data, NOW)
    return names


def _decode_ipv6_notice(data: bytes) -> bool:
    notice = with_mocks(Ipv6Notice, is_in_use=False)
    notice.on_gossip(data, NOW)
    return notice.is_in_use


def _write_member_records(_: Any) -> Any:
    """The bodies by kind. Signatures, digests and boxes change with any new field, so they are left out."""
    roster = Roster(_KEY, bytes, None)
    roster.describe_self(ONE, "host1", ("192.0.2.1",), NOW, is_ephemeral=True)
    roster.admit(_GUEST, "host2", NOW + 1)
    roster.revoke(["ab" * 32], [THREE])
    bodies = {body["kind"]: body for body in (json.loads(text.split(" ", 2)[2]) for text in roster.texts())}
    secret = bodies["secret"]
    secret["covers"] = "0" * len(secret["covers"])
    secret["boxes"] = {key: "0" * len(box) for key, box in secret["boxes"].items()}
    return bodies


def _read_member_records(bodies: Any) -> Any:
    parsed = {
        kind: parse_record(f"{_KEY.public} {'0' * 128} {json.dumps(body)}") for kind, body in bodies.items()
    }
    profile, admission, revocation, secret = map(parsed.get, ("profile", "admission", "revocation", "secret"))
    return {
        "profile": (profile.name, profile.nickname, profile.addresses, profile.since, profile.is_ephemeral),
        "admission": (admission.key, admission.nickname, admission.time),
        "revocation": (revocation.keys, revocation.names, revocation.known),
        "secret": set(secret.boxes),
    }


MESSAGES = {
    "containers update": json_message(
        records.Update(stamp=_STAMP, since=2, changes={RECORD.id: RECORD, "gone": None}),
        _encode_gossip,
        records.decode_message,
    ),
    "containers digest": json_message(
        records.Digest(stamps={TWO: _STAMP}), _encode_gossip, records.decode_message
    ),
    "containers request": json_message(records.RecordRequest(have=_STAMP), _encode, records.decode_message),
    "discovery subscribe": json_message(
        discovery.Subscribe(topic=_TOPIC, have="abc"), _encode, discovery.decode_message
    ),
    "discovery unchanged": json_message(discovery.Unchanged(topic=_TOPIC), _encode, discovery.decode_message),
    "discovery listing": json_message(
        discovery.Listing(
            topic=_TOPIC, digest="abc", containers=(_LISTED,), omitted=("large",), stopping=(_LISTED,)
        ),
        _encode,
        discovery.decode_message,
    ),
    "founding": binary_message(
        founding.Announcements(whole=WHOLE.network, flags={ONE: 1, TWO: 2}),
        _encode_gossip,
        founding.decode_announcements,
    ),
    "ipv6": binary_message(
        True,
        lambda _: with_mocks(Ipv6Notice, is_in_use=True).complete_state(NOW).encode(NOW),
        _decode_ipv6_notice,
    ),
    "leases": _each_kind(lease_messages, _LEASE_KINDS, _LEASE_MESSAGE),
    "merging": _each_kind(merge_messages, _MERGE_KINDS, _MERGE_MESSAGE),
    "mac-withdrawals": json_message(
        withdrawals.Withdrawal(macs={0xB198F4: frozenset({bytes.fromhex("02420a200802")})}),
        _encode_gossip,
        withdrawals.decode_withdrawal,
    ),
    "members": json_message(
        members.Update(records=("a record",), summary=(TWO, "abc"), wants_reply=True, accepted=False),
        _encode,
        members.decode_update,
    ),
    "member records": Format(
        {
            "profile": (ONE, "host1", ("192.0.2.1",), NOW, True),
            "admission": (_GUEST, "host2", NOW + 1),
            "revocation": ({"ab" * 32}, {THREE}, {_KEY.public, _GUEST}),
            "secret": {_KEY.public, _GUEST},
        },
        _write_member_records,
        _read_member_records,
    ),
    "name-conflicts": _conflict("192.0.2.1", "192.0.2.2"),
    "name-conflicts by IPv6": _conflict("2001:db8::1", "2001:db8::2"),
    "nameserver6": gob_message(
        [
            NameEntry(
                container_id="abc",
                origin=TWO,
                address=parse_any_address("fd00::2"),
                hostname="db.weave.local.",
                version=2,
                tombstone=9,
            )
        ],
        lambda entries: names.encode_message(int(NOW), entries),
        lambda data: names.decode_message(data, ipv6=True)[1],
    ),
    "networks": json_message(
        networks.NetworkUpdate(
            peers={TWO: networks.Presence(version=5, vnis=frozenset({0xB198F4}))}, networks=NETWORKS
        ),
        _encode_gossip,
        networks.decode_update,
    ),
    "network-hosts": json_message(
        host_reports.HostReport(
            version=5,
            uid=11,
            release="0.6.0",
            running=frozenset({"0123456789ab"}),
            stopped=frozenset({"ba9876543210"}),
            problems={
                "shop": Copy(
                    state=CopyState.BLOCKED,
                    version=3,
                    details=("mtu",),
                    running=(ConnectedContainer(name="db", address="10.32.8.2", is_hub=True),),
                    has_stopped=True,
                )
            },
            exposures={"shop": {"addresses": ["10.32.8.3/24"], "allowFrom": ["192.168.1.0/24"]}},
        ),
        lambda report: host_reports.ReportUpdate({TWO: report}).encode(NOW),
        _decode_reports,
    ),
    "rejections": json_message(
        {
            TWO: Failure(message="clock skew", code=FailureCode.CLOCK_SKEW, skew_s=7200),
            THREE: Failure(
                message="another mesh",
                code=FailureCode.SEED_MISMATCH,
                sides=MeshSides(
                    ours=MeshSide(addresses=2, obstacle=MergeObstacle.OLDER_ROUTER),
                    theirs=MeshSide(addresses=5, obstacle=MergeObstacle.NONE),
                    is_ours_smaller=True,
                ),
            ),
        },
        lambda failures: rejections._Update(failures).encode(NOW),
        lambda data: rejections._decode(data).failures,
    ),
    "weave-inquiry request": json_message(
        inquiries.InquiryRequest(number=7, want=inquiries.FACTS, about=("10.32.0.1",)),
        inquiries.encode_message,
        inquiries.decode_message,
    ),
    "weave-inquiry response": json_message(
        inquiries.InquiryResponse(number=7, content={"time": NOW}),
        inquiries.encode_message,
        inquiries.decode_message,
    ),
    "whereabouts": json_message(
        whereabouts._Update(
            hosts={
                11: whereabouts.NatHost(version=2, port=6783, public=("203.0.113.7",), own=("192.168.1.2",))
            },
            left=(12,),
        ),
        _encode_gossip,
        whereabouts._decode,
    ),
    "witness question": binary_message({TWO, THREE}, _encode_question, _decode_witness),
    "witness response": binary_message({TWO, THREE}, _encode_testimony, _decode_witness),
    "VXLAN heartbeat": binary_message(_HEARTBEAT, heartbeat.encode_heartbeat, heartbeat.decode_heartbeat),
    "VXLAN acknowledgement": binary_message(
        (_HEARTBEAT.kind, _HEARTBEAT.number),
        lambda _: heartbeat.encode_acknowledgement(_HEARTBEAT),
        heartbeat.decode_acknowledgement,
    ),
    "WireGuard key offer": binary_message(
        wireguard.KeyOffer(udp_port=6784, public_key=bytes(range(32))),
        wireguard.encode_offer,
        wireguard.decode_offer,
    ),
    "join token": Format(
        Token(
            inviter=_KEY.public,
            secret=bytes(range(16)),
            expires=int(NOW),
            addresses=("host1:6783", "[2001:db8::1]:6783"),
        ),
        format_token,
        parse_token,
    ),
    "join request": json_message(
        join_messages.JoinRequest(
            secret="00" * 16, key=_GUEST, nickname="host2", clock=1, expires=9, redeem=True
        ),
        lambda request: _KEY.unseal(join_messages.seal_request(request, _KEY.public)),
        lambda data: join_messages.open_request(seal(_KEY.public, data), _KEY),
    ),
    "join response": Format(
        {"refusal": join_messages.Refusal.NOT_MEMBER},
        lambda response: _KEY.unseal(
            join_messages.seal_response(response, b"request", _KEY, _KEY.public)
        ).hex(),
        lambda sample: join_messages.open_response(
            seal(_KEY.public, bytes.fromhex(sample)), b"request", _KEY.public, _KEY
        ),
    ),
    "exit record": Format(
        ExitRecord(message="cannot open it", hint="Free some space."),
        lambda record: format_exit_record(StoreError(record.message, hint=record.hint)),
        lambda sample: find_exit_record([f"FATA: 2026/01/01 00:00:00.000000 {sample}"]),
    ),
}
