"""Samples which kernel function runs, with the kernel's perf events. The emulated machines have no `perf`."""

from __future__ import annotations

import bisect
import ctypes
import mmap
import os
import platform
import re
import struct
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Final

_PERF_EVENT_OPEN: Final = {"x86_64": 298, "aarch64": 241}
_PERIOD_NS: Final = 100_000
#: `struct perf_event_attr`: a software event, the CPU's clock, whose samples hold the instruction pointer.
_ATTRIBUTES: Final = struct.pack("IIQQQ32x", 1, 64, 0, _PERIOD_NS, 1)
_SAMPLE: Final = struct.Struct("IHHQ")
_PERF_RECORD_SAMPLE: Final = 9
_DATA_HEAD_OFFSET: Final = 1024
_DATA_PAGES: Final = 256

#: The first pattern that matches "function [module]" names its part.
_PARTS: Final = {
    "cipher": r"chacha|poly1305|aes|gcm|ghash|^crypto_|^scatterwalk|^skcipher|^sg_|kernel_fpu",
    "WireGuard or ESP": r"\[(wireguard|esp4)\]|xfrm",
    "VXLAN and bridges": r"\[(vxlan|bridge|br_netfilter)\]",
    "firewall and filters": r"\[(nf|xt_|x_tables|ip_tables|iptable_|cls_|act_|sch_)|^nf_|^tcf_|bpf_prog",
    "checksums": r"csum|checksum",
    "user space": r"^user space$",
    "the rest of the kernel": r"",
}


def profile(operation: Callable[[], object], seconds: float) -> dict[str, Counter[str]]:
    """Repeat the operation, and return the microseconds per call by part and function. Needs a single CPU."""
    arguments = (_ATTRIBUTES, -1, 0, -1, 0)  # all processes on CPU 0
    event = ctypes.CDLL(None, use_errno=True).syscall(_PERF_EVENT_OPEN[platform.machine()], *arguments)
    if event < 0:
        raise OSError(ctypes.get_errno(), "cannot open a perf event")
    with mmap.mmap(event, (1 + _DATA_PAGES) * mmap.PAGESIZE) as ring:
        calls, deadline = 0, time.monotonic() + seconds
        while time.monotonic() < deadline:
            operation()
            calls += 1
        (length,) = struct.unpack_from("Q", ring, _DATA_HEAD_OFFSET)
        data = ring[mmap.PAGESIZE : mmap.PAGESIZE + length]
    os.close(event)
    parts: dict[str, Counter[str]] = {part: Counter() for part in _PARTS}
    for function, samples in _name_functions(_list_addresses(data)).items():
        part = next(part for part, pattern in _PARTS.items() if re.search(pattern, function))
        parts[part][function] = samples * _PERIOD_NS / 1000 / calls
    return parts


def _list_addresses(data: bytes) -> list[int]:
    addresses, offset = [], 0
    while offset + _SAMPLE.size <= len(data):
        kind, _, size, address = _SAMPLE.unpack_from(data, offset)
        if kind == _PERF_RECORD_SAMPLE:
            addresses.append(address)
        offset += size
    return addresses


def _name_functions(addresses: list[int]) -> Counter[str]:
    rows = (line.split() for line in Path("/proc/kallsyms").read_text().splitlines())
    symbols = sorted((int(start, 16), " ".join(name)) for start, kind, *name in rows if kind in "tT")
    starts = [start for start, _ in symbols]
    positions = (bisect.bisect(starts, address) for address in addresses)
    return Counter(symbols[position - 1][1] if position else "user space" for position in positions)
