"""`ringrift notify test`: has a node send a test notification."""

import typer

from p2p.cli.target_node import (
    FolderOption,
    RawJsonOption,
    UrlOption,
    call_node,
    parse_response,
    resolve_node_target,
)
from ringrift_core.errors import RingriftError

notify = typer.Typer(help="Check that notifications arrive.", no_args_is_help=True)


@notify.command("test")
def send_test(url: UrlOption = None, data_dir: FolderOption = None, as_json: RawJsonOption = False) -> None:
    """Have a node post a test message to each of its notification URLs; fails unless all of them accept it."""
    from p2p.notify.schemas import NotificationTestReport

    content = call_node(resolve_node_target(url, data_dir), "/admin/notify/test", "POST", {})
    report = parse_response(NotificationTestReport, content)
    if as_json:
        typer.echo(content)
    else:
        for delivery in report.deliveries:
            typer.echo(f"{'delivered' if delivery.delivered else 'failed'}: {delivery.receiver} {delivery.detail}")
    if not report.deliveries:
        raise RingriftError(f"{report.node} has no notification URL; set notify.url and restart the node")
    if not all(delivery.delivered for delivery in report.deliveries):
        raise RingriftError(f"{report.node} could not deliver the test notification; check the URL and its receiver")
