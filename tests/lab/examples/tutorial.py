"""Reads the commands of the tutorial."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).parents[3]


def read_steps(
    start: str = "## 1.", end: str = "## Next steps", *, path: str = "docs/tutorial.md"
) -> Iterator[tuple[str, str, str]]:
    """The host, the text and the expected output of each command between these headings."""
    page = (ROOT / path).read_text()
    text = page[page.index(start) : page.index(end)]
    for block in re.findall(r"```console\n(.*?)```", text, re.DOTALL):
        _, *parts = re.split(r"^(\S+)\$ (.+)\n", block, flags=re.MULTILINE)
        for prompt, command, output in zip(parts[::3], parts[1::3], parts[2::3], strict=True):
            for host in ("host1", "host2") if prompt == "every-host" else (prompt,):
                yield host, command, output
