from weave_cli.cli.launch.commands import install_service as install_service
