"""`python -m weave_cli.router.datapath.forwarder`: the forwarder; only the router starts it."""

import sys

from weave_cli.router.datapath.forwarder.program import main

if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
