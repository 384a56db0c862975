"""Find the files without which OpenSSL has no algorithms in FIPS mode.

The kernel's FIPS mode also applies in containers, and the daemons create TLS contexts when they start.
"""

from __future__ import annotations

import _hashlib
import os
import re
import ssl
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

_INCLUDE: Final = re.compile(r"""^\s*\.include[\s=]+["']?(/[^\s"'#]+)""", re.MULTILINE)


def is_fips_mode() -> bool:
    return bool(_hashlib.get_fips_mode())


def list_configuration_files() -> set[Path]:
    """Return the readable ones among openssl.cnf and the files that it includes."""
    main = Path(ssl.get_default_verify_paths().openssl_cafile).with_name("openssl.cnf")
    files: set[Path] = set()
    pending = [main, main.with_name("fips_local.cnf")]  # Red Hat's OpenSSL reads the latter by itself
    while pending:
        path = pending.pop()
        if path in files or not os.access(path, os.R_OK):
            continue
        if path.is_dir():
            pending += (*path.glob("*.cnf"), *path.glob("*.conf"))
        else:
            files.add(path)
            pending += map(Path, _INCLUDE.findall(path.read_text(errors="replace")))
    return files


def find_modules(libraries: Iterable[Path]) -> Iterator[Path]:
    """Yield OpenSSL's files among these libraries, their providers, and the checksums of OpenSSL 1.1."""
    for library in libraries:
        if library.name.startswith(("libcrypto.", "libssl.")):
            yield library
            yield from library.parent.glob("ossl-modules*/*.so")
            yield from library.parent.glob(f".{library.name.partition('.')[0]}.*.hmac")
