"""The specification of one group's lease protocol, and its invariants."""
