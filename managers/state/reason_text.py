"""Rewords the reasons that `apply` gives, for people.

The reducer's own texts are part of the replicated state: each client's last answer and each job's reason are stored in
it. They must stay the same, byte for byte, in all versions, because nodes replay the same log and compare digests of
their states (p2p/membership/state_check.py). So they are reworded here, on their way out of the state.
"""

import re

WORDINGS = tuple(
    (re.compile(stored), shown)
    for stored, shown in (
        (r"a fault of ours: see the log", "internal error: see logs/coordination.log"),
        (r"the node began anew", "the node was restarted"),
        (r"nothing changes", "nothing would change"),
        (r"halted already by (.+)", r"already halted by \1"),
        (r"(\S+) is known already", r"the net \1 is already known"),
        (r"(\S+) is the champion already", r"\1 is already champion"),
        (r"(\S+) does that already", r"job \1 is already doing this"),
        (r"(\d+) jobs wait or run already", r"\1 jobs are already waiting or running"),
        (r"there is no job (\S+)", r"unknown job \1"),
        (r"(\S+) was assigned anew: (.+)", r"\1 was reassigned: \2"),
        (r"(\S+) is no gauntlet that is under way", r"\1 is not a gauntlet in progress"),
        (r"there are no blocks from (\d+) to before (\d+)", r"the range of blocks from \1 to \2 is empty"),
        (r"(\S+) is no member", r"\1 is not a member of the cluster"),
        (r"there are (\d+) (members|roles) already", r"the cluster already has the maximum of \1 \2"),
        (r"(the folder of \S+ has another key): bring back (.+) work in (.+)", r"\1: restore \2 use \3"),
        (r"decided in epoch (\d+); this is epoch (\d+)", r"decided in epoch \1, but the current epoch is \2"),
        (r"(\S+) has asked command (\d+) since", r"\1 has already sent the later command \2"),
        (r"won (.+) games is not what this gauntlet was asked for: (.+)", r"invalid result: \1 games won; expected \2"),
        (r"only the champion is watched", "a canary job can only test the champion"),
        (r"(\S+) meets no champion", r"\1 has no champion to play against"),
        (r"this is the cluster (\S+) already", r"the cluster already has the id \1"),
        (r"(\S+) waits (\d+) s before its next attempt", r"\1 must wait \2 s before its next attempt"),
        (r"the data of (\d+) nodes is counted already", r"the games of at most \1 nodes can be counted"),
        (r"nothing new is counted", "the counts have not grown"),
        (r"a newer net is current already", "selfplay already uses a newer net"),
        (r"a rollback leads to another net", "cannot roll back to the current champion"),
        (r"a lease ends after it begins", "a lease must end after it begins"),
        (r"(\S+ cannot be a voter): it listens to no other voter", r"\1: it has no Raft address"),
        (r"the champion it met  is not champion any more", "the champion that it played has been replaced"),
        (r"(won .+ the champion): a disaster, it plays no selfplay", r"\1: too weak to be used for selfplay"),
    )
)


def reason_text(reason: str) -> str:
    """A reason from the state as people should read it; unchanged if it is not in the table."""
    for stored, shown in WORDINGS:
        if found := stored.fullmatch(reason):
            return found.expand(shown)
    return reason
