"""A test that never finishes. test_interrupted_run.py runs it and then stops it."""

from __future__ import annotations

import os
import time
from collections.abc import Callable

from tests.kernel.harness.datapaths import DataPathProcess
from tests.kernel.harness.namespaces import Underlay


def test_wait(underlay: Underlay, launch: Callable[..., DataPathProcess]) -> None:
    host = underlay.host()
    launch(host)
    os.write(1, f"\nready {host.namespace}\n".encode())
    time.sleep(300)
