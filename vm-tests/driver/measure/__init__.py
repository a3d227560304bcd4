"""Load generators and peers for benchmarks."""
