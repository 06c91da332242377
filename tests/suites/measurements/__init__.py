"""Generates docs/reference/measurements.md from the results of `make release-check`."""
