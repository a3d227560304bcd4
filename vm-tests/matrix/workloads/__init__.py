"""One module per guide in docs/guides/. Each defines `WORKLOAD`."""
