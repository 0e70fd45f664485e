"""The parts of `scripts/measurements/retake`."""
