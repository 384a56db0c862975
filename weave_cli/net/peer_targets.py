from weave_cli.net.addresses import split_target as split_target
