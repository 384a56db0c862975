"""One host's nickname never keeps the others from showing their status."""

from tests.fakes.mesh_reports import mesh_report
from weave_cli.cli.status.host_table import draw_hosts


def test_nickname_with_a_digit_that_is_not_a_number():
    report = mesh_report(3, nicknames={2: "pi4²", 3: "①"})
    assert [line.split()[0] for line in draw_hosts(report, width=80)] == ["OK", "HOST", "pi4²", "①"]
