"""The guests whose games and results are no longer used (docs/design/exchange.md)."""

from managers.state.records.base import StateRecord, Text, Time
from managers.state.refusals import CommandRefused, RefusalCode

WITHDRAWALS_MAX = 1000  # only this many of the latest decisions are remembered


class WithdrawalRecord(StateRecord):
    """The latest decision on a guest."""

    at: Time
    reason: Text  # "": a person has reinstated the guest


def add_withdrawal(
    table: dict[str, WithdrawalRecord], guest: str, withdrawal: WithdrawalRecord
) -> dict[str, WithdrawalRecord]:
    """Record a decision. Raise CommandRefused unless it is the latest, since a returning node may bring an old one."""
    if guest in table and withdrawal.at <= table[guest].at:
        raise CommandRefused(RefusalCode.NO_CHANGE)
    table = {**table, guest: withdrawal}
    oldest_first = sorted(table, key=lambda name: (table[name].at, name))
    return {name: table[name] for name in oldest_first[-WITHDRAWALS_MAX:]}
