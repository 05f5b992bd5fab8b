"""The benchmarks of bench/run, a file each: its options, and what it measures."""
