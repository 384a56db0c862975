"""The forms that the installation guide gives for fish."""

import re
from pathlib import Path

_GUIDE = Path(__file__).parents[3] / "docs/guides/install.md"


def test_the_documented_lines_work(launched_host):
    (block,) = re.findall(r"```fish\n(.*?)```", _GUIDE.read_text(), re.DOTALL)
    script = "".join(f'{line}; or exit 1; echo "host=$DOCKER_HOST"\n' for line in block.splitlines())
    output = launched_host.run("fish --no-config", stdin=script)
    assert "search weave.local" in output
    before, proxy, after = re.findall(r"^host=(.*)", output, re.MULTILINE)
    assert before == after != proxy
