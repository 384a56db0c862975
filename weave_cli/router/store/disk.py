from weave_cli.router.store.database import find_disk as find_disk
from weave_cli.router.store.database import find_storage_problem as find_storage_problem
