"""The encrypted benchmark runs rarely, in a machine that has only some files of the tests, and no pytest."""

import shutil
import subprocess
import sys
from pathlib import Path

from tests.machines.compare import FILES

_TESTS = Path(__file__).parents[1]


def test_the_benchmark_can_be_imported_from_the_copied_files(tmp_path):
    for file in (file for pattern in FILES for file in _TESTS.glob(pattern)):
        copy = tmp_path / file.relative_to(_TESTS.parent)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(file, copy)
    (tmp_path / "tests/__init__.py").touch()  # or Python would prefer the package in the checkout
    program = "import sys; sys.modules['pytest'] = None; import tests.bench.bench_compare"
    subprocess.run([sys.executable, "-c", program], cwd=tmp_path, check=True)
