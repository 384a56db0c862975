"""The container of a Compose `pre_start` hook belongs to its project, but is not a replica."""

import pytest

from tests.fakes.until import until
from tests.unit.plugin.registrar_host import running_registrar
from tests.unit.plugin.started_containers import start
from weave_cli.attach.records import make_details
from weave_cli.base.constants import PROJECT_LABEL
from weave_cli.engine.container_values import require_running
from weave_cli.router_api.discovery import ONEOFF_LABEL, SERVICE_LABEL, format_details

_LABELS = {PROJECT_LABEL: "shop", SERVICE_LABEL: "api", "traefik.enable": "true"}
_BORROWS_VOLUMES = {"AutoRemove": True, "VolumesFrom": ["ab" * 32]}
_NAMES_VOLUMES = {"AutoRemove": True, "VolumesFrom": ["data"]}


@pytest.mark.parametrize(
    ("labels", "alias", "host_config", "is_hook"),
    [
        pytest.param({"com.docker.compose.hook": "pre_start"}, "named", {}, True, id="5.5.1"),
        pytest.param({}, "shop-api-0", _BORROWS_VOLUMES, True, id="5.3"),
        pytest.param({}, "named", _BORROWS_VOLUMES, True, id="5.3 with container_name"),
        pytest.param({}, "named", {"AutoRemove": True}, False, id="docker run of a built image"),
        pytest.param({}, "shop-api-0", {}, False, id="docker run with numbers from 0"),
        pytest.param({}, "named", _NAMES_VOLUMES, False, id="docker run with a data container"),
        pytest.param({ONEOFF_LABEL: "False"}, "shop-api-0", _BORROWS_VOLUMES, False, id="replica"),
    ],
)
async def test_hook_has_its_project_but_not_the_names_of_its_service(labels, alias, host_config, is_hook):
    async with running_registrar() as host:
        container, record = await start(
            host,
            labels=_LABELS | labels,
            aliases=(alias, "api", "api.weave.local"),
            hostname="pool.weave.local",
            host_config=host_config,
        )
        assert record.project == ("shop" if is_hook or ONEOFF_LABEL in labels else "")
        assert ("api" in record.endpoints[0].names) != is_hook
        await until(lambda: "web.weave.local.=10.32.0.1" in host.router.fqdns(container.id))
        await host.wait_for_queue()
        assert len(host.router.fqdns(container.id)) == (1 if is_hook else 3)
        details = make_details(require_running(container.to_details(), "web"))
        assert details and format_details(details).get("Hook", False) == is_hook
