"""Compares what two commits leave on lab hosts. With one commit, only records it.

The exit status is 1 if there is a difference, and 2 if a row could not be recorded.
"""

from __future__ import annotations

import argparse
import hashlib
import json
import subprocess
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from tests.lab.combinations.rows import ALL
from tests.lab.compare.builds import Build, install
from tests.lab.compare.differences import list_differences
from tests.lab.compare.recording import record_help, record_row
from tests.lab.needs import CACHE
from tests.releases import read_git

_HELP: Final = "help"
_ROWS: Final = {str(number): config for number, config in enumerate(ALL, 1)}
#: The code that decides what a snapshot contains. Snapshots are stored before normalization.
_RECORDER: Final = (
    "builds.py",
    "recording.py",
    "sections.py",
    "../combinations/deployment.py",
    "../helpers/host_snapshot.py",
)


def main() -> int:
    parser = argparse.ArgumentParser(prog="make compare", description=__doc__)
    parser.add_argument("commits", nargs="+", type=find_tree, metavar="COMMIT")
    parser.add_argument("--rows", nargs="+", choices=[_HELP, *_ROWS], default=[_HELP, *_ROWS])
    parser.add_argument("--workers", type=int, default=3, help="rows that are recorded at the same time")
    options = parser.parse_args()
    trees, rows = options.commits, options.rows
    if len(trees) > 2:
        parser.error("give one or two commits")
    directories = [CACHE / "compare" / _hash_recorder() / tree for tree in trees]
    if len(trees) == 2 and trees[0] == trees[1]:  # a second recording shows whether the comparison is stable
        directories[1] /= "again"
    record_missing(dict(zip(directories, trees, strict=True)), rows, options.workers)
    return max([compare(row, directories) for row in rows])


def find_tree(commit: str) -> str:
    """Identify a commit by its package, so that a change to tests or documents needs no new recording."""
    try:
        return read_git("rev-parse", "--verify", "--quiet", f"{commit}:weave_cli").decode()[:12]
    except subprocess.CalledProcessError:
        raise argparse.ArgumentTypeError(f"{commit} is not a commit of weave") from None


def record_missing(trees: dict[Path, str], rows: list[str], workers: int) -> None:
    """Record each tree's rows that its directory lacks."""
    print("Snapshots are in", " and ".join(map(str, trees)), file=sys.stderr)
    missing = [
        (directory, row) for row in rows for directory in trees if not _locate(directory, row).exists()
    ]
    with ExitStack() as stack:
        builds = {directory: stack.enter_context(install(trees[directory])) for directory in dict(missing)}
        with ThreadPoolExecutor(workers) as pool:
            list(pool.map(lambda job: _record(builds[job[0]], *job), missing))


def _record(build: Build, directory: Path, row: str) -> None:
    began = time.monotonic()
    try:
        snapshot = {_HELP: record_help(build)} if row == _HELP else record_row(build, _ROWS[row])
    except Exception:  # the other rows are still worth recording
        print(f"Row {row} of {directory.name} failed:\n{traceback.format_exc()}", file=sys.stderr)
        return
    directory.mkdir(parents=True, exist_ok=True)
    unfinished = _locate(directory, row).with_suffix(".new")
    unfinished.write_text(build.hide_paths(json.dumps(snapshot, indent=1)))
    unfinished.rename(_locate(directory, row))
    print(f"Recorded row {row} of {directory.name} in {time.monotonic() - began:.0f} s", file=sys.stderr)


def compare(row: str, directories: list[Path]) -> int:
    """Print the result of one row, and return its exit status."""
    title = f"Row {row} ({_ROWS[row].label})" if row in _ROWS else "Help"
    paths = [_locate(directory, row) for directory in directories]
    if not all(path.exists() for path in paths):
        print(f"{title}: NOT RECORDED")
        return 2
    if len(paths) == 1:
        return 0
    differences = list_differences(*(json.loads(path.read_text()) for path in paths))
    print(f"{title}: {'DIFFERENT' if differences else 'same'}", *differences, sep="\n")
    return 1 if differences else 0


def _locate(directory: Path, row: str) -> Path:
    """The name includes the row's settings, because the matrix changes."""
    return directory / (f"{row}-{_ROWS[row].label}.json" if row in _ROWS else f"{row}.json")


def _hash_recorder() -> str:
    code = b"".join((Path(__file__).parent / name).read_bytes() for name in _RECORDER)
    return hashlib.sha256(code).hexdigest()[:12]


if __name__ == "__main__":
    sys.exit(main())
