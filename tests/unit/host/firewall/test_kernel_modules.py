from __future__ import annotations

import pytest
from pytest_mock import MockerFixture

from weave_cli.cli.doctor.checks.host import check_kernel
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
    assert finding.fix == f"{installation}modprobe -a xt_CT xt_owner"
    assert finding.fix in str(error.hint)


def test_a_missing_legacy_table_names_its_modules() -> None:
    stderr = (
        "ip6tables v1.8.9 (legacy): can't initialize ip6tables table `filter':"
        " Table does not exist (do you need to insmod?)"
    )
    error = MissingModulesError(find_missing_modules(stderr))
    assert error.command.endswith("modprobe -a ip6_tables ip6table_filter")
    assert "/etc/modules-load.d" in str(error.hint)
