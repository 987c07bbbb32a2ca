"""Marks the reason of a job that has ended because memory ran out, so that its next attempt goes to another machine.

The mark is a prefix of the reason. A reason is plain text all the way: from the job to its node on standard error,
and on to the leader in the replicated state. No other module may look for words in it.
"""

MARK = "out of memory: "
EARLIER = (  # parts of such reasons in version 0.1.0, which has no mark
    "not enough memory",
    " GB of memory, more than the ",
    "the system may be short of memory",
    "or free some memory",
    "OUT_OF_MEMORY",
)


def out_of_memory(why: str) -> str:
    """The reason with its mark."""
    return f"{MARK}{why}"


def is_out_of_memory(reason: str) -> bool:
    """Whether a job has ended because memory ran out."""
    return reason.startswith(MARK) or any(part in reason for part in EARLIER)
