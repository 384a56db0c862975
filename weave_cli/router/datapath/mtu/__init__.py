"""The MTU that all hosts of the mesh agree on."""
