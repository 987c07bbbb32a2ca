"""Which certificates and tokens get a warning before they expire."""

import pytest

from p2p.auth.access_tokens import make_view_token
from p2p.auth.expiry_warnings import CertificateValidity, check_certificate_expiry, check_token_expiry
from ringrift_core.units import DAY_S
from tests.support.builders.cluster_state import START, StateBuilder


def test_a_certificate_is_reported_outside_its_period_and_near_the_end():
    chain = [CertificateValidity("certificate", 10 * DAY_S, 100 * DAY_S)]
    reasons = [
        [condition.reason for condition in check_certificate_expiry(chain, day * DAY_S)] for day in (9, 50, 99, 100)
    ]
    assert reasons == [["NotYetValid"], [], ["ExpiresSoon"], ["Expired"]]


@pytest.mark.parametrize(("days", "severities"), [(2, []), (20, ["info", "info"]), (90, ["warning", "info"])])
def test_only_a_long_lived_view_token_is_worth_a_warning(days, severities):
    cluster = StateBuilder()
    cluster.invite("guest.00000001", days * DAY_S)
    commands = [make_view_token(START + days * DAY_S + later_s)[0] for later_s in (0, 60)]
    for command in commands:
        cluster.do(command)
    conditions = list(check_token_expiry(cluster.state, START + (days - 1) * DAY_S))
    assert [condition.severity for condition in conditions] == severities
    if conditions:
        assert commands[0].name in conditions[0].message
        assert "and 1 more" in conditions[0].message
