"""`python -m weave_cli.plugin`: runs the plugin in the foreground."""

import sys

from weave_cli.daemon.imports import permanent_imports, preload_without_openssl
from weave_cli.plugin.listener import listen_early


def run() -> int:
    early = listen_early(sys.argv[1:])
    with permanent_imports():
        preload_without_openssl()
        from weave_cli.plugin.program import main

    return main(sys.argv[1:], early)


if __name__ == "__main__":
    sys.exit(run())
