"""Units of size in bytes, and of time in seconds."""

MB = 1_000_000
GB = 1_000_000_000
MIB = 1 << 20
GIB = 1 << 30

MINUTE_S = 60
HOUR_S = 3600
DAY_S = 86_400
