"""The errors of requests to a node, which are the same over its Unix socket and over TCP.

    NodeUnreachable          no valid response has arrived
      NodeNotRunningError    nothing is listening, so the request was not sent
    RequestError             the node has responded with an error
      InvalidRequestError    status 400; also an InvalidArgumentError
      NodeRefusal            any other status

The command-line tools choose their exit codes by these classes, so this module is kept quick to import.
"""

import json
import os
import ssl
from collections.abc import Mapping
from typing import NamedTuple

from ringrift_core.errors import InvalidArgumentError, RingriftError

MISSING_ROUTE = {"missing": "route"}  # the details of a 404 for a path that the node does not know
NOT_YET_VALID = 9  # X509_V_ERR_CERT_NOT_YET_VALID
HAS_EXPIRED = 10  # X509_V_ERR_CERT_HAS_EXPIRED
OTHER_NAME = {62, 64}  # X509_V_ERR_HOSTNAME_MISMATCH, X509_V_ERR_IP_ADDRESS_MISMATCH

Details = tuple[str, ...] | Mapping[str, str | float]


class NodeUnreachable(RingriftError):  # noqa: N818 - an expected condition, which callers handle
    """Nothing responds at an address, or something other than a node does. The message names the address."""


class NodeNotRunningError(NodeUnreachable):
    """No node is running in the data folder, or nothing is listening at the address."""


class RequestError(RingriftError):
    """The request is invalid or conflicts with the current state; `status` is the HTTP status of the response."""

    def __init__(self, message: str, status: int = 400, details: Details = (), *, code: str = "") -> None:
        """`code` names the error for programs. If it is empty, a server sends the default code of the status."""
        super().__init__(message)
        self.status = status
        self.details = details
        self.code = code


class InvalidRequestError(RequestError, InvalidArgumentError):
    """The node has rejected a request as invalid. The message is the node's own."""


class NodeRefusal(RequestError):  # noqa: N818
    """The node has refused a request. The message is the node's own."""

    def __init__(self, message: str, status: int, code: str = "", data_dir: str = "") -> None:
        """`data_dir` is the folder that has the token which the request lacked, if the node has named one."""
        super().__init__(message, status, code=code)
        self.data_dir = data_dir


class ErrorBody(NamedTuple):
    """The error in the response of a node: `{"error": {"code": ..., "message": ..., "details": ...}}`."""

    code: str
    message: str
    details: Mapping[str, object]  # empty if the node has sent a list of details
    text: str  # the message, and those details that it does not contain


def parse_error_body(content: bytes) -> ErrorBody | None:
    """Parse the body of an error response. Returns None for another format, which suggests that no node sent it."""
    try:
        error = json.loads(content)["error"]
        message = str(error["message"])
        details = error.get("details") or {}
        named_details = details if isinstance(details, dict) else {}
        extra_texts = [f"{name}: {value}" for name, value in named_details.items() if str(value) not in message]
        extra_texts += [str(detail) for detail in details if not named_details and str(detail) not in message]
    except ValueError, TypeError, KeyError, AttributeError, RecursionError:
        return None
    return ErrorBody(str(error.get("code", "")), message, named_details, "; ".join((message, *extra_texts)))


def describe_connect_error(error: BaseException) -> str:
    """Give a short reason why a connection failed. The libraries' own messages would name their internal calls."""
    if isinstance(error, ssl.SSLCertVerificationError):
        if error.verify_code == HAS_EXPIRED:
            return "its certificate has expired, or that of its CA; renew it"
        if error.verify_code == NOT_YET_VALID:
            return "its certificate is not valid yet; check the clocks of both machines"
        advice = (
            "use a host name that the certificate is valid for"
            if error.verify_code in OTHER_NAME
            else "set SSL_CERT_FILE to the issuer's certificate"
        )
        return f"its certificate is not trusted: {error.verify_message.rstrip('.')}; {advice}"
    if isinstance(error, ssl.SSLError):  # its errno is not one of the operating system
        return f"it does not use TLS: {(error.reason or 'unknown').lower().replace('_', ' ')}"
    if isinstance(error, TimeoutError):
        return str(error) or "no answer in time"
    if isinstance(error, OSError):
        number = error.errno or 0
        return os.strerror(number) if number > 0 else error.strerror or type(error).__name__
    return str(error) or type(error).__name__
