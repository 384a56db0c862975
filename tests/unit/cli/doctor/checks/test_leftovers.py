from __future__ import annotations

import pytest

from tests.unit.cli.doctor.checks.support import list_problems, stub
from weave_cli.base.fixes import NO_FIX, Safe, paste
from weave_cli.cli.doctor.checks.leftovers import find_leftovers


@pytest.mark.parametrize(
    ("port", "tests", "is_launched", "expected"),
    [
        ("weave-tap", [], True, []),
        ("vethwepl1", [], False, []),
        ("vethwepl9999999", [], True, ["leftovers.pair warning"]),
        ("datapath", [], True, ["leftovers.foreign failure"]),
        ("weave-tap", ["weave-test-1"], True, ["leftovers.test warning"]),
        ("weave-tap", [], False, ["leftovers.bridge warning"]),
    ],
)
def test_leftovers(port: str, tests: list[str], is_launched: bool, expected: list[str]) -> None:
    links = [stub(name="weave", index=1, master=None), stub(name=port, index=2, master=1)]
    assert (
        list_problems(find_leftovers(links, tests, paste(Safe.RESUME), is_launched=is_launched)) == expected
    )


def test_port_of_an_exited_process_is_not_called_harmless() -> None:
    """A container with `--net=container:OWNER` keeps the interface after the address is released."""
    (finding,) = find_leftovers(
        [stub(name="vethwepl9999999", index=2, master=1)], [], NO_FIX, is_launched=True
    )
    assert "duplicate address" in finding.why
