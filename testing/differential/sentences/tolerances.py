"""How far a statement may be from the log, and why."""

# A time is shown in whole seconds, and is found from intervals of about a second.
TIME_SECONDS = 2.0
# The log counts from its first request, and the report counts requests in points of a time series.
EDGE_SECONDS = 0.3

# A percentile of a few dozen requests moves by about this fraction if a few of them are left out.
LATENCY_FRACTION = 0.25
# The client also measures its own wait for a core. The longest stall of the target in the same time is added to this.
NOISE_SECONDS = 0.01
# An error rate, or a part of the added latency, may be off by these fractions of the whole.
ERROR_RATE_POINTS = 0.05
PHASE_POINTS = 0.15
# A few seconds have only about a hundred requests, so a measured rate varies by this fraction.
THROUGHPUT_FRACTION = 0.1
# A number of users is a rate times a latency, and is as uncertain as the latency.
USERS_FRACTION = LATENCY_FRACTION

# Latency has left its normal level if it is higher by this factor, and an error rate if it is higher by these points.
RISEN_FACTOR = 1.15
RISEN_POINTS = 0.01
# Beyond these, nobody would call them normal.
HIGH_FACTOR = 2.0
HIGH_POINTS = 0.1

# The limit of a ramp may be this far above the true one.
LIMIT_FRACTION = 0.05
# A throughput counts as sustained if it has lasted this long.
SUSTAINED_SECONDS = 2.0
# A threshold clearly fails if this many consecutive requests have this many times as many bad ones as it allows.
CLEAR_FAILURE_REQUESTS = 100
CLEAR_FAILURE_FACTOR = 3
# "Above that" means within this factor. For a wider gap, the report has to give a range.
ABOVE_FACTOR = 1.3
# The machine was busy if the target has waited for it for this fraction of the time.
BUSY_FRACTION = 0.01
