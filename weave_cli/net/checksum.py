from weave_cli.net.packets import internet_checksum as internet_checksum
