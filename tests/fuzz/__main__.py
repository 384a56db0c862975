"""`make fuzz`: fuzz each parser for a fixed time, then minimize its corpus without losing coverage."""

from __future__ import annotations

import argparse
import logging
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from tests.fuzz.corpus import PARSERS, keep, kept, parser
from tests.fuzz.smallest import smallest

_MAX_INPUT_BYTES: Final = 1024
_FLAGS: Final = (
    f"-max_len={_MAX_INPUT_BYTES}",
    # Limits per input; normal inputs need a thousandth of that.
    "-timeout=10",
    "-rss_limit_mb=700",
    "-verbosity=1",
    "-print_final_stats=1",
)


def main(arguments: Sequence[str]) -> int:
    """Return the number of parsers that failed."""
    command = argparse.ArgumentParser(prog="python -m tests.fuzz", description=__doc__)
    command.add_argument("--seconds", type=int, default=600, help="duration per parser (default 600)")
    command.add_argument("parsers", nargs="*", metavar="PARSER", help=f"default: all of {', '.join(PARSERS)}")
    options = command.parse_args(arguments)
    logging.disable()
    return sum(not _fuzz(name, options.seconds) for name in options.parsers or PARSERS)


def _fuzz(name: str, seconds: int) -> bool:
    """Fuzz one parser. On failure, add the failing input to the corpus and return False."""
    with tempfile.TemporaryDirectory(prefix=f"fuzz-{name}-") as directory:
        grown, failures = Path(directory) / "grown", Path(directory) / "failures"
        grown.mkdir()
        failures.mkdir()
        _write(grown, [*parser(name).seeds(), *kept(name)])
        _print(f"{name}: {seconds} s, from {len(list(grown.iterdir()))} inputs")
        log = _run(name, f"-max_total_time={seconds}", f"-artifact_prefix={failures}/", str(grown))
        failing = _read(failures)
        keep(name, [*smallest(parser(name).check, set(_read(grown)) - set(failing)), *failing])
        for line in log.splitlines():
            if "stat::" in line or ("cov:" in line and "DONE" in line):
                _print(f"{name}: {line}")
        _print(f"{name}: {len(kept(name))} inputs kept of {len(list(grown.iterdir()))}")
        if failing:
            _print(log)
        for data in failing:
            _print(f"{name}: FAILED on {data.hex()}")
        return not failing


def _run(name: str, *flags: str) -> str:
    """Run libFuzzer and return its log."""
    result = subprocess.run(
        [sys.executable, "-m", "tests.fuzz.target", name, *_FLAGS, *flags],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
    )
    return result.stdout


def _write(directory: Path, inputs: Iterable[bytes]) -> None:
    for number, data in enumerate(inputs):
        if len(data) <= _MAX_INPUT_BYTES:
            (directory / f"seed{number}").write_bytes(data)


def _read(directory: Path) -> list[bytes]:
    return [path.read_bytes() for path in sorted(directory.iterdir())]


def _print(text: str) -> None:
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
