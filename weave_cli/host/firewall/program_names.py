"""Finds the iptables programs on hosts that have one backend, under the plain names only, as RHEL 8 does."""

from __future__ import annotations

from functools import cache

from weave_cli.host.system.binaries import find_program, run_program


def find_omitted_suffix() -> str:
    """Return `-nft` or `-legacy` if that backend's programs lack the suffix here. Raises HostError."""
    default = find_program("iptables")
    missing = [suffix for suffix in ("-nft", "-legacy") if not find_program(f"iptables{suffix}")]
    return next((suffix for suffix in missing if default and _read_suffix(default) == suffix), "")


def omit_suffix(command: str, suffix: str) -> str:
    return command.replace(f"tables{suffix}", "tables")


def find_installed_name(program: str) -> str:
    """Return this host's name for a program such as `ip6tables-nft-restore`. Raises HostError."""
    return omit_suffix(program, find_omitted_suffix())


@cache
def _read_suffix(path: str) -> str:
    return "-nft" if "nf_tables" in run_program([path, "--version"]).stdout else "-legacy"
