from weave_cli.daemon.tasks import align_timer as align_timer
from weave_cli.daemon.tasks import wait_for_event as wait_for_event
