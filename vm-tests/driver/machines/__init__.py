"""Machines that boot a system built by Nix, and additions to the test kernel."""
