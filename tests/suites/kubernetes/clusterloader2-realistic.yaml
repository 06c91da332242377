# The test's own pods with init containers, a sidecar and environment variables, in place of its bare ones.
CL2_REALISTIC_POD: true
