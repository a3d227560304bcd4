"""Seeded everyday events on one long-lived cluster: `make soak`."""
