"""Advice on installing and loading kernel modules."""

from __future__ import annotations

import os
import re
from collections.abc import Sequence

from weave_cli.base.constants import MODULES_FILE
from weave_cli.base.fixes import MODULE_COST, Fix, advise, decide
from weave_cli.base.settings import is_older


def advise_on_modules(modules: Sequence[str], *, when: str = "To go ahead") -> Fix:
    loading = decide(MODULE_COST, _format_loading(modules), when=when)
    return loading + advise(_explain_boot(modules))


def make_modules_hint(modules: Sequence[str]) -> str:
    """Return the same advice as the hint of an error."""
    return (
        f"{MODULE_COST}. To go ahead, run: {_format_loading(modules)}\n"
        "If that fails, install all modules of the running kernel, or reboot if it was upgraded.\n"
        f"Then, {_explain_boot(modules)}."
    )


def describe_loading(modules: Sequence[str]) -> str:
    """Return the same advice as prose for the router's report, which cannot carry a `Fix`."""
    return (
        f"{MODULE_COST}. To go ahead, run '{_format_loading(modules)}' and restart the router;"
        f" {_explain_boot(modules)}"
    )


def _explain_boot(modules: Sequence[str]) -> str:
    pronoun = "it" if len(modules) == 1 else "them"
    return f"to load {pronoun} at each boot, list {pronoun} in {MODULES_FILE}"


def _format_loading(modules: Sequence[str]) -> str:
    """Includes the installation, if the distribution packages the modules separately."""
    command = f"modprobe {modules[0]}" if len(modules) == 1 else f"modprobe -a {' '.join(modules)}"
    release = os.uname().release
    if re.search(r"\.el\d+[._]", release) and any(name.startswith(("xt_", "ip")) for name in modules):
        return f"dnf install kernel-modules-extra-{release} && {command}"
    # Ubuntu 21.10 to 23.10. The second package follows kernel upgrades.
    is_split = release.endswith("-raspi") and not is_older(release, "5.13") and is_older(release, "6.8")
    if is_split and "tun" not in modules:
        return f"apt-get install linux-modules-extra-{release} linux-modules-extra-raspi && {command}"
    return command
