import pytest

from weave_cli.cli.doctor.checks.discovery import check_selinux_label


@pytest.mark.parametrize(
    ("label", "is_enforcing", "verdicts"),
    [
        ("system_u:system_r:container_t:s0:c1,c2", True, ["warning"]),
        ("system_u:system_r:container_t:s0:c1,c2", False, ["note"]),
        ("system_u:system_r:traefik_t:s0:c1,c2", True, []),
        ("", True, []),
    ],
)
def test_only_the_default_type_is_reported(label, is_enforcing, verdicts):
    details = {"Name": "/traefik", "ProcessLabel": label, "HostConfig": {}}
    findings = check_selinux_label(details, is_enforcing=is_enforcing)
    assert [finding.verdict.label for finding in findings] == verdicts
