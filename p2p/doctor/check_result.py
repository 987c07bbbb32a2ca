"""Builds the results of the doctor's checks. Each is a Condition whose subject is the name of the check."""

from managers.runtime.condition import Condition, ConditionType, Severity

LEVELS = {Severity.INFO: "ok", Severity.WARNING: "warn", Severity.CRITICAL: "fail"}


def ok(check: str, text: str) -> Condition:
    """A result that needs no action."""
    return _build_result(check, Severity.INFO, text, "")


def warn(check: str, text: str, advice: str = "") -> Condition:
    """Build the result for a problem that needs attention but does not stop a node."""
    return _build_result(check, Severity.WARNING, text, advice)


def fail(check: str, text: str, advice: str = "") -> Condition:
    """Build the result for a problem that keeps a node from working, or from working safely."""
    return _build_result(check, Severity.CRITICAL, text, advice)


def result_to_dict(result: Condition) -> dict[str, str]:
    """A result as `doctor --json` prints it."""
    return {"check": result.subject, "level": LEVELS[result.severity], "text": result.message, "advice": result.remedy}


def _build_result(check: str, severity: Severity, message: str, remedy: str) -> Condition:
    return Condition(type=ConditionType.DOCTOR_CHECK, severity=severity, message=message, remedy=remedy, subject=check)
