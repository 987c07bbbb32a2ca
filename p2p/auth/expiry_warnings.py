"""Warns about certificates and tokens that are about to expire. Pure: `now` is unix seconds."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime

from managers.runtime.condition import Condition, ConditionType, Severity
from managers.state.cluster_state import ClusterState
from managers.state.records.members import NodeTrustOrigin
from managers.state.records.tokens import GuestInvitation, ViewToken
from ringrift_core.units import DAY_S

NOTICE_S = 14 * DAY_S
# A view token that lasts longer is probably used by a program, which will break when the token expires.
LONG_LIVED_S = 31 * DAY_S
RENEW = "renew it and replace its file; the new one is loaded without a restart"


@dataclass(frozen=True, slots=True)
class CertificateValidity:
    """When one certificate of a chain is valid, in unix seconds."""

    name: str  # how messages name the certificate
    not_before: float
    not_after: float


def format_utc_time(at: float) -> str:
    """Format unix seconds as a date and a time in UTC."""
    return f"{datetime.fromtimestamp(at, UTC):%Y-%m-%d %H:%M} UTC"


def check_certificate_expiry(chain: Sequence[CertificateValidity], now: float, node: str = "") -> Iterator[Condition]:
    """Yield a condition for each certificate that is not valid now, or expires within NOTICE_S."""
    for certificate in chain:
        kind = ConditionType.CERTIFICATE_INVALID
        severity = Severity.CRITICAL
        remedy = RENEW
        if now >= certificate.not_after:
            reason = "Expired"
            text = f"expired on {format_utc_time(certificate.not_after)}"
        elif now < certificate.not_before:
            reason = "NotYetValid"
            text = f"is not valid before {format_utc_time(certificate.not_before)}"
            remedy = "check this machine's clock, or use a certificate that is valid now"
        elif certificate.not_after - now <= NOTICE_S:
            kind = ConditionType.CERTIFICATE_EXPIRING
            severity = Severity.WARNING
            reason = "ExpiresSoon"
            text = f"expires on {format_utc_time(certificate.not_after)}"
        else:
            continue
        yield Condition(
            type=kind,
            reason=reason,
            severity=severity,
            message=f"the {certificate.name} {text}",
            remedy=remedy,
            node=node,
            subject=certificate.name,
        )


def check_token_expiry(state: ClusterState, now: float) -> Iterator[Condition]:
    """Yield at most one condition for view tokens that expire soon, and one for unused join tokens.

    Tokens of rented machines, and those created for NOTICE_S or less, are meant to expire soon and are left out.
    """
    invitations = {
        name: invitation
        for name, invitation in state.invitations.items()
        if invitation.origin is not NodeTrustOrigin.RENTED
    }
    for kind, option, tokens in (("view token", " --look", state.view_tokens), ("join token", "", invitations)):
        expiring = [
            (not _is_long_lived_view_token(token), token.expires_at, name)
            for name, token in tokens.items()
            if token.created_at < token.expires_at - NOTICE_S <= now < token.expires_at
        ]
        if expiring:
            # Name a long-lived view token if there is one, and among equals the one that expires first.
            is_minor, expires_at, name = min(expiring)
            others_text = f", and {len(expiring) - 1} more within {NOTICE_S // DAY_S} days" if len(expiring) > 1 else ""
            yield Condition(
                type=ConditionType.TOKEN_EXPIRING,
                reason="ExpiresSoon",
                severity=Severity.INFO if is_minor else Severity.WARNING,
                message=f"the {kind} {name} expires on {format_utc_time(expires_at)}{others_text}",
                remedy=(
                    f"if it is still needed, replace it (ringrift tokens create{option}); then run: "
                    f"ringrift tokens revoke {name}"
                ),
                subject=kind,
            )


def _is_long_lived_view_token(token: ViewToken | GuestInvitation) -> bool:
    return isinstance(token, ViewToken) and token.expires_at - token.created_at > LONG_LIVED_S
