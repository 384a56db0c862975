"""Explain an iptables error that a missing kernel module has caused."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.base.plurals import inflect
from weave_cli.host.system.modules import make_modules_hint

_EXTENSION: Final = re.compile(
    r"Extension (\w+) (?:revision \d+|is) not supported|Couldn't load (?:match|target) `(\w+)'"
)
_LEGACY_TABLE: Final = re.compile(
    r"can't initialize (ip6?)tables table .(\w+)': (?:Table does not exist|ip6?tables who)"
)
#: The modules that are not named `xt_EXTENSION`.
_MODULES: Final = {
    "tcp": "xt_tcpudp",
    "udp": "xt_tcpudp",
    "DNAT": "xt_nat",
    "SNAT": "xt_nat",
    "MARK": "xt_mark",
}


class MissingModulesError(HostError):
    """The kernel cannot load tables, matches or targets."""

    code = Code.FIREWALL

    def __init__(self, modules: Sequence[str]) -> None:
        self.modules = modules
        hint = make_modules_hint(modules)
        noun = inflect(len(modules), "module")
        super().__init__(f"the firewall rules need the kernel {noun} {', '.join(modules)}", hint=hint)


def find_missing_modules(stderr: str) -> list[str]:
    """Return the modules of the tables, matches and targets that iptables has reported as unavailable."""
    if table := _LEGACY_TABLE.search(stderr):
        return [f"{table[1]}_tables", f"{table[1]}table_{table[2]}"]
    extensions = (match[1] or match[2] for match in _EXTENSION.finditer(stderr))
    # iptables takes a missing chain for a target.
    return sorted({_MODULES.get(name, f"xt_{name}") for name in extensions if name != "WEAVE"})
