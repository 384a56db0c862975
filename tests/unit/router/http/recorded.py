"""A recorded report of a router."""

from __future__ import annotations

import json

from tests.vectors.load import load
from weave_cli.router_api.report.reports import Report

RECORDED: Report = next(
    json.loads(sample["body"])
    for sample in load("http-samples")["vectors"]
    if sample["path"] == "/report" and sample.get("headers", {}).get("Accept") == "application/json"
)
