"""Imports a daemon's modules with little memory and CPU time. Most of its memory is modules.

The standard library and aiohttp load OpenSSL whether or not it is used. That costs the daemons 9 MB, and
aiohttp also parses all CA certificates of the host. Only a proxy with TLS needs it.
"""

from __future__ import annotations

import gc
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from importlib import import_module
from importlib.util import find_spec
from types import ModuleType
from typing import Any, Final

#: Modules that libraries use if they are installed. frozenlist's optional extension loads libstdc++.
_OPTIONAL: Final = ("ssl", "frozenlist._frozenlist")


@contextmanager
def permanent_imports() -> Iterator[None]:
    """Exclude the modules that the block imports from garbage collection: they are never freed."""
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()


def preload_without_openssl(*libraries: str) -> None:
    """Import `hashlib`, `asyncio` and the libraries without OpenSSL. Call it before any thread starts.

    `ssl` can still be imported afterwards. A library that requires it is left to the regular import.
    `hashlib` lacks scrypt and PBKDF2 then, and its SHA-256 is slower for large inputs.
    """
    if _has_builtin_hashes():
        for name in ("hashlib", "hmac"):
            _import_with({"_hashlib": None}, name)
    # prometheus_client requires HTTPSConnection, which only exists if `ssl` does.
    _import_with({"ssl": _DeferredSsl("ssl")}, "http.client")
    for name in ("asyncio", *libraries):
        _import_with(dict.fromkeys(_OPTIONAL), name)


def _has_builtin_hashes() -> bool:
    """Some distributions build Python without them. Python 3.12 renamed `_sha256` to `_sha2`."""
    return all(map(find_spec, ("_md5", "_sha1", "_sha3"))) and any(map(find_spec, ("_sha2", "_sha256")))


def _import_with(substitutes: Mapping[str, Any], library: str) -> None:
    """substitutes: temporary entries for `sys.modules`; None makes the import of that module fail."""
    for name, module in substitutes.items():
        sys.modules.setdefault(name, module)
    try:
        with suppress(ImportError):
            import_module(library)
    finally:
        for name, module in substitutes.items():
            if name in sys.modules and sys.modules[name] is module:
                del sys.modules[name]


class _DeferredSsl(ModuleType):
    """Imports the real module when one of its attributes is used."""

    def __getattr__(self, name: str) -> Any:
        if sys.modules.get("ssl") is self:
            del sys.modules["ssl"]
        return getattr(import_module("ssl"), name)
