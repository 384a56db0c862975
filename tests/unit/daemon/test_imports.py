"""The fallbacks of the daemons' imports. Each test needs an interpreter that has not loaded OpenSSL."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path


def _run(code: str, directory: Path) -> None:
    prelude = "import gc, sys\nfrom weave_cli.daemon.imports import *\n"
    done = subprocess.run(
        [sys.executable, "-c", prelude + code], cwd=directory, capture_output=True, text=True, check=False
    )
    assert (done.returncode, done.stderr) == (0, "")


def test_library_that_requires_ssl_can_still_be_imported(tmp_path: Path) -> None:
    (tmp_path / "library.py").write_text("from ssl import SSLError\n")
    code = """
sys.path.append(".")
preload_without_openssl("library")
import library
assert issubclass(library.SSLError, OSError)
"""
    _run(code, tmp_path)


def test_python_without_builtin_hashes_uses_openssl(tmp_path: Path) -> None:
    code = """
sys.modules.update(dict.fromkeys(["_md5", "_sha1", "_sha2", "_sha256", "_sha512", "_sha3"]))
preload_without_openssl()
import hashlib
assert hashlib.sha256(b"abc").hexdigest().startswith("ba7816bf")
"""
    _run(code, tmp_path)


def test_ssl_stays_if_it_is_already_loaded(tmp_path: Path) -> None:
    _run("import ssl\npreload_without_openssl()\nassert sys.modules['ssl'] is ssl", tmp_path)


def test_garbage_collection_resumes_after_the_imports(tmp_path: Path) -> None:
    code = """
with permanent_imports():
    assert not gc.isenabled()
assert gc.isenabled() and gc.get_freeze_count() > 0
"""
    _run(code, tmp_path)
