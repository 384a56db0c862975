import pytest

from weave_cli.base.settings import HOST_ROOT
from weave_cli.host.firewall import saved_rules
from weave_cli.host.firewall.iptables import LEGACY, NFT


@pytest.mark.parametrize(
    ("of_host", "of_image", "backend", "is_reported"),
    [
        ("1.8.7", "1.8.9", NFT, True),
        ("1.8.4", "1.8.11", NFT, True),
        ("1.8.7", "1.8.9", LEGACY, False),
        ("1.8.4", "1.8.7", NFT, False),
        ("1.8.10", "1.8.11", NFT, False),
        ("1.8.9", "1.8.7", NFT, False),
        ("unknown", "1.8.9", NFT, False),
    ],
)
def test_only_a_host_that_misreads_the_rules_is_reported(
    of_host, of_image, backend, is_reported, tmp_path, monkeypatch
):
    programs = tmp_path / "sbin"
    root = tmp_path / "host"
    for directory, version in ((programs, of_image), (root / programs.relative_to("/"), of_host)):
        directory.mkdir(parents=True)
        (directory / "xtables-nft-multi").write_text(f"\0GLIBC_2.2.5\0{version}\0")
    monkeypatch.setenv(HOST_ROOT, str(root))
    monkeypatch.setattr(saved_rules, "SYSTEM_PATH", f"/missing:{programs}")
    monkeypatch.setattr(saved_rules, "find_backend", lambda: backend)
    assert bool(saved_rules.find_save_problem()) == is_reported
