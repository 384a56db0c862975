"""Tests of the installation methods on lab hosts: `make packaging`."""
