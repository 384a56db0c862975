from tests.fuzz.mdns import make_response
from weave_cli.net.mdns import parse_addresses


def test_only_current_addresses_of_the_name_are_returned():
    response = make_response(
        ("pi2.local.", 120, "A", "192.0.2.2"),
        ("pi1.local.", 120, "AAAA", "fe80::1"),
        ("pi1.local.", 0, "A", "192.0.2.3"),
        ("pi1.local.", 120, "A", "192.0.2.1"),
    )
    assert parse_addresses(response, "Pi1.local.") == ["192.0.2.1"]
    assert parse_addresses(response[:-1], "pi1.local") == []


def test_known_answers_in_a_query_are_ignored():
    response = make_response(("pi1.local.", 120, "A", "192.0.2.1"))
    assert parse_addresses(bytes(4) + response[4:], "pi1.local") == []


def test_a_loop_of_pointers_ends():
    assert parse_addresses(make_response()[:12] + b"\xc0\x0c", "pi1.local") == []


def test_a_record_with_the_cache_flush_bit_counts():
    """Avahi sets the bit in all of its addresses."""
    response = make_response(("pi1.local.", 120, "A", "192.0.2.1"))
    assert parse_addresses(response[:-12] + b"\x80" + response[-11:], "pi1.local") == ["192.0.2.1"]
