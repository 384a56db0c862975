"""The ways to install weave, tried on Docker hosts of the lab: `make packaging`."""
