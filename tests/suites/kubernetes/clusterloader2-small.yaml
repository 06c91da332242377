# Overrides for a machine that is too small for the test's scheduling rate.
CL2_SCHEDULER_THROUGHPUT_THRESHOLD: 0
