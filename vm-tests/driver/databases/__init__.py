"""Replicated databases and their clients."""
