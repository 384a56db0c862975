from weave_cli.router.datapath.overlay.interface import choose_frame_key as choose_frame_key
