"""Serves the probes on `--probe-port`, which is open even while the server compiles, loads champions or drains."""

import logging
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager

from aiohttp import web

from p2p.api.server import MONITORING_LIMITS, bind_tcp_socket, build_route_defs, describe_bind_error
from p2p.transport.server.acceptor import ConnectionAcceptor, create_limited_runner
from p2p.transport.server.error_responses import error_middleware
from p2p.transport.server.json_io import Handlers
from p2p.transport.server.refusal_log import RefusalLog

logger = logging.getLogger(__name__)


@asynccontextmanager
async def serve_health_probes(handlers: Handlers, host: str, port: int | None) -> AsyncIterator[None]:
    """Serve plain HTTP until the block ends, unless `port` is None.

    A port in use is only a warning: the image sets the option, and several containers may share the host's network.
    """
    async with AsyncExitStack() as stack:
        if port is not None:
            try:
                listener = stack.enter_context(await bind_tcp_socket(host, port))
            except OSError as error:
                logger.warning(
                    "port %d cannot be used (%s); choose another --probe-port", port, describe_bind_error(error)
                )
            else:
                app, refusals = web.Application(middlewares=[error_middleware]), RefusalLog(time.monotonic)
                app.add_routes(build_route_defs(handlers))
                runner = create_limited_runner(app, MONITORING_LIMITS, refusals)
                await runner.setup()
                stack.push_async_callback(runner.cleanup)
                await stack.enter_async_context(ConnectionAcceptor(runner, listener, MONITORING_LIMITS, refusals, None))
        yield
