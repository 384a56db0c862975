"""Drop privileges permanently: capabilities, setuid programs, and access to other processes.

Applies to the calling thread and the threads that it starts later, so call it first.
"""

from __future__ import annotations

import ctypes
import os
from collections.abc import Iterable
from enum import IntEnum
from typing import Final


class Capability(IntEnum):
    """Linux capabilities, numbered as in capabilities(7)."""

    DAC_OVERRIDE = 1
    DAC_READ_SEARCH = 2
    KILL = 5
    SETGID = 6
    SETUID = 7
    SETPCAP = 8
    NET_BIND_SERVICE = 10
    NET_ADMIN = 12
    NET_RAW = 13


_VERSION_3: Final = 0x20080522
_PR_CAPBSET_READ: Final = 23
_PR_CAPBSET_DROP: Final = 24
_PR_SET_NO_NEW_PRIVS: Final = 38
# System calls and an access right from landlock(7).
_LANDLOCK_CREATE_RULESET: Final = 444
_LANDLOCK_RESTRICT_SELF: Final = 446
_LANDLOCK_MAKE_BLOCK: Final = 1 << 11


class _Header(ctypes.Structure):
    _fields_ = (("version", ctypes.c_uint32), ("pid", ctypes.c_int))


class _Sets(ctypes.Structure):
    """Three sets of 32 capabilities; the kernel uses two such structures."""

    _fields_ = (
        ("effective", ctypes.c_uint32),
        ("permitted", ctypes.c_uint32),
        ("inheritable", ctypes.c_uint32),
    )


def limit_privileges(kept: Iterable[Capability]) -> None:
    """Keep only these capabilities, also in child processes. Raises OSError."""
    library = ctypes.CDLL(None, use_errno=True)
    allowed = sum(1 << capability for capability in kept)
    _call(library.prctl, _PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    header = _Header(_VERSION_3, 0)
    sets = (_Sets * 2)()
    _call(library.capget, ctypes.byref(header), sets)
    if sets[0].effective >> Capability.SETPCAP & 1:
        number = 0
        while (is_set := library.prctl(_PR_CAPBSET_READ, number, 0, 0, 0)) >= 0:
            if is_set and not allowed >> number & 1:
                _call(library.prctl, _PR_CAPBSET_DROP, number, 0, 0, 0)
            number += 1
    for position, sets_word in enumerate(sets):
        mask = allowed >> 32 * position & 0xFFFFFFFF
        sets_word.effective &= mask
        sets_word.permitted &= mask
        sets_word.inheritable &= mask
    _call(library.capset, ctypes.byref(header), sets)


def isolate_from_other_processes() -> None:
    """Drop access to processes that we did not start, whose /proc/PID/root is a way out of any sandbox.

    Every Landlock ruleset has this effect; ours forbids only the creation of block devices. Does nothing if
    the kernel lacks Landlock. Call `limit_privileges` first. Raises OSError.
    """
    library = ctypes.CDLL(None, use_errno=True)
    forbidden = ctypes.c_uint64(_LANDLOCK_MAKE_BLOCK)
    size = ctypes.c_size_t(ctypes.sizeof(forbidden))
    ruleset = library.syscall(_LANDLOCK_CREATE_RULESET, ctypes.byref(forbidden), size, 0)
    if ruleset >= 0:
        try:
            _call(library.syscall, _LANDLOCK_RESTRICT_SELF, ruleset, 0)
        finally:
            os.close(ruleset)


def _call(function: ctypes._NamedFuncPointer, *arguments: object) -> None:
    if function(*arguments) != 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
