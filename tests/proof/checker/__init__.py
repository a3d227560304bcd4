"""Proves the specification with Z3, and executes it."""
