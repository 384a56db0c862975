"""The router's options whose defaults and limits depend on others."""

from __future__ import annotations

import pytest

from weave_cli.base.errors import UsageError
from weave_cli.router.options import parse_options


@pytest.mark.parametrize("option", ["--ipalloc-init=observer", "--init-peer-count=3"])
def test_first_ring_without_a_range_is_refused(option: str) -> None:
    with pytest.raises(UsageError, match="--ipalloc-init needs an --ipalloc-range"):
        parse_options(["--ipalloc-range=", option])


def test_password_requires_protocol_version_2_by_default() -> None:
    assert parse_options([]).lowest_protocol_version == 1
    assert parse_options(["--password-file=/p"]).lowest_protocol_version == 2
    explicit = ["--password-file=/p", "--min-protocol-version=1"]
    assert parse_options(explicit).lowest_protocol_version == 1


@pytest.mark.parametrize("version", ["0", "3", "-1"])
def test_invalid_protocol_version_is_rejected(version: str) -> None:
    with pytest.raises(UsageError, match="min-protocol-version"):
        parse_options([f"--min-protocol-version={version}"])


def test_values_that_were_stored_beyond_the_limits_of_the_command_line_are_accepted() -> None:
    options = parse_options([f"--nickname={'n' * 5000}", f"--dns-domain={'a.' * 200}"])
    assert (len(options.nickname), len(options.dns_domain)) == (5000, 400)
