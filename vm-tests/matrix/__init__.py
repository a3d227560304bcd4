"""The workload and fault matrix: every guide, through every fault, under an independent oracle. See docs/matrix.md."""
