from weave_cli.net.overlays import choose_ports as choose_ports
from weave_cli.net.overlays import list_kernel_ports as list_kernel_ports
