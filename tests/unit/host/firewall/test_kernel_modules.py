from __future__ import annotations

import pytest
from pytest_mock import MockerFixture

from tests.advice import decided
from weave_cli.base.errors import HostError
from weave_cli.cli.doctor.checks.host import check_kernel
from weave_cli.cli.output.wrapping import wrap_prose
from weave_cli.host import network
from weave_cli.host.firewall.kernel_modules import MissingModulesError, find_missing_modules


@pytest.mark.parametrize(
    ("stderr", "modules"),
    [
        ("Warning: Extension pkttype revision 0 not supported, missing kernel module?", ["xt_pkttype"]),
        ("Warning: Extension DNAT is not supported, missing kernel module?", ["xt_nat"]),
        ("iptables-restore v1.8.9 (legacy): Couldn't load match `owner':No such file", ["xt_owner"]),
        ("iptables-restore v1.8.9 (legacy): Couldn't load target `WEAVE':No such file", []),
        ("iptables-restore: line 3 failed", []),
    ],
)
def test_modules_are_named(stderr: str, modules: list[str]) -> None:
    assert find_missing_modules(stderr) == modules


@pytest.mark.parametrize(
    ("release", "installation"),
    [
        ("6.1.0-41-arm64", ""),
        ("6.12.0-55.el10_0.x86_64", "dnf install kernel-modules-extra-6.12.0-55.el10_0.x86_64 && "),
    ],
)
def test_doctor_and_the_error_give_the_remedy(release: str, installation: str, mocker: MockerFixture) -> None:
    mocker.patch("os.uname").return_value.release = release
    error = MissingModulesError(["xt_CT", "xt_owner"])
    *_, finding = check_kernel(release, {"rules": error})
    command, comment = decided(finding.fix), finding.fix.comments[-1].text
    assert command == f"{installation}modprobe -a xt_CT xt_owner"
    assert "/etc/modules-load.d" in comment
    assert command in str(error.hint) and comment in str(error.hint)


@pytest.mark.parametrize(
    ("release", "needs_package"),
    [("5.4.0-1100-raspi", False), ("5.15.0-1061-raspi", True), ("6.8.0-1010-raspi", False)],
)
def test_ubuntu_22_04_on_a_raspberry_pi_needs_a_package_for_vxlan(release, needs_package, mocker):
    mocker.patch("os.uname").return_value.release = release
    *_, finding = check_kernel(release, {"vxlan": HostError("not supported")})
    assert "modprobe vxlan  # to load it at each boot" in str(finding.fix)
    assert ("linux-modules-extra-raspi" in str(finding.fix)) == needs_package


def test_a_missing_legacy_table_names_its_modules() -> None:
    stderr = (
        "ip6tables v1.8.9 (legacy): can't initialize ip6tables table `filter':"
        " Table does not exist (do you need to insmod?)"
    )
    error = MissingModulesError(find_missing_modules(stderr))
    assert "modprobe -a ip6_tables ip6table_filter\n" in str(error.hint)
    assert "/etc/modules-load.d" in str(error.hint)


@pytest.mark.parametrize("columns", range(40, 81, 8))
def test_the_reason_for_missing_ipv6_keeps_its_command_whole(columns: int, mocker: MockerFixture) -> None:
    """Errors and notices quote it as plain text, so a shell comment in it would be wrapped like prose."""
    mocker.patch("os.uname").return_value.release = "6.1.0-41-arm64"
    mocker.patch.object(network, "has_ipv6", return_value=True)
    mocker.patch.object(network, "ensure_rules", side_effect=MissingModulesError(["ip6_tables", "xt_CT"]))
    _, reason = network._try_ipv6_rules(mocker.Mock())
    assert "#" not in reason and "/etc/modules-load.d" in reason
    assert any("'modprobe -a ip6_tables xt_CT'" in line for line in wrap_prose(reason, columns))
