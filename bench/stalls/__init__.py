"""The parts of `bench/run stalls`."""
