"""`python -m weave_cli.proxy`: runs the proxy in the foreground."""

import sys

from weave_cli.daemon.imports import permanent_imports, preload_without_openssl


def _run() -> int:
    with permanent_imports():
        preload_without_openssl()
        from weave_cli.proxy.program import main

    return main(sys.argv[1:])


if __name__ == "__main__":
    sys.exit(_run())
