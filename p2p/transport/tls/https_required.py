"""Gives plain HTTP requests on a port with TLS an error that says what to do, instead of a failed handshake.

curl, browsers and nodes of every version display the error.
"""

from aiohttp import web

CODE = "plain_http"
MESSAGE = (
    "this port expects https: use https:// in the URL; set --tls-cert and --tls-key on all nodes in the cluster, "
    "or on none"
)
ALLOWED = "/cluster/relay"  # signed, without secrets; what follows is encrypted from end to end (relay_client.py)
PACKAGE = "/package/"  # public; a rented machine checks it against the digest in its rental order


def is_tls_or_exempt(request: web.BaseRequest) -> bool:
    """Return whether a port with TLS serves a request."""
    return request.secure or request.path == ALLOWED or request.path.startswith((f"{ALLOWED}/", PACKAGE))


def https_required_response() -> web.Response:
    """Build the response that tells a client to use https, in the error format of all routes."""
    error = {"code": CODE, "message": MESSAGE, "details": []}
    response = web.json_response({"error": error}, status=400)
    response.force_close()
    return response
