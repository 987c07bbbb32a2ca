"""The commands `ringrift jobs`: list the jobs or show one, read what it prints, cancel it."""

import time
from contextlib import suppress
from typing import Annotated
from urllib.parse import quote, urlencode

import typer

from p2p.cli.command_groups import OptionalArgumentGroup
from p2p.cli.console import make_console
from p2p.cli.target_node import (
    FolderOption,
    NodeTarget,
    RawJsonOption,
    UrlOption,
    call_node,
    call_or_read_node,
    parse_json_object,
    parse_response,
    resolve_node_target,
)
from p2p.transport.client.errors import NodeUnreachable

POLL_S = 1.0
OUTAGE_MAX_S = 60.0  # how long --follow waits for a node that is not responding, such as during a restart


jobs = typer.Typer(cls=OptionalArgumentGroup, invoke_without_command=True)
JobArgument = Annotated[str | None, typer.Argument(metavar="ID", help="Show this job, with the reason for its state.")]
IdArgument = Annotated[str, typer.Argument(metavar="ID", help="Id of the job, as ringrift jobs shows it.")]


@jobs.callback()
def _list_or_show_jobs(
    context: typer.Context,
    job_id: JobArgument = None,
    url: UrlOption = None,
    data_dir: FolderOption = None,
    as_json: RawJsonOption = False,
) -> None:
    """List the jobs, or show one: its task, its result, and the reason for its state."""
    from p2p.api.schemas.responses import JobResponse, JobsResponse
    from p2p.cli.views.cluster_tables import jobs_table
    from p2p.cli.views.job_detail import format_job

    if context.invoked_subcommand is not None:
        return
    path = "/jobs" if job_id is None else f"/jobs/{validate_job_id(job_id)}"
    node = resolve_node_target(url, data_dir)
    content = call_or_read_node(node, path) if job_id is None else call_node(node, path)
    if as_json:
        typer.echo(content)
    elif job_id is not None:
        typer.echo("\n".join(format_job(parse_response(JobResponse, content))))
    else:
        response = parse_response(JobsResponse, content)
        make_console().print(jobs_table(response.jobs, response.total))


@jobs.command()
def log(
    job_id: IdArgument,
    follow: Annotated[
        bool, typer.Option("--follow", help="Keep printing new lines until the job has finished.")
    ] = False,
    previous: Annotated[
        bool, typer.Option("--previous", help="Print the saved last lines of failed and earlier attempts.")
    ] = False,
    url: UrlOption = None,
    data_dir: FolderOption = None,
    as_json: RawJsonOption = False,
) -> None:
    """Print the output of a job, from the node that ran it last; if that node is gone, the saved last lines."""
    if previous:
        if follow:
            raise typer.BadParameter("--previous cannot be combined with --follow")
        _print_saved_log_tails(resolve_node_target(url, data_dir), job_id, as_json=as_json)
        return
    with suppress(KeyboardInterrupt):
        _print_log(resolve_node_target(url, data_dir), job_id, follow=follow, as_json=as_json)


@jobs.command()
def cancel(
    job_id: IdArgument,
    reason: Annotated[str, typer.Option(help="Reason for cancelling; shown to everyone who views the job.")] = "",
    url: UrlOption = None,
    data_dir: FolderOption = None,
    as_json: RawJsonOption = False,
) -> None:
    """Cancel a job. Finished games are kept; the cluster may queue another job right away."""
    from managers.state.printable_line import one_line

    path = f"/admin/jobs/{validate_job_id(job_id)}/cancel"
    content = call_node(resolve_node_target(url, data_dir), path, "POST", {"reason": reason})
    typer.echo(content if as_json else f"{job_id}: {one_line(str(parse_json_object(content).get('why')))}")


def validate_job_id(job_id: str) -> str:
    """Return the id of a job if it is safe to use in a path. Raises BadParameter if not."""
    if not job_id.strip(".") or quote(job_id, safe="") != job_id:
        raise typer.BadParameter(f"{job_id[:100]!r} is not a job id; `ringrift jobs` lists them")
    return job_id


def _print_saved_log_tails(node: NodeTarget, job_id: str, *, as_json: bool) -> None:
    from p2p.api.schemas.responses import LogTailsResponse
    from p2p.cli.views.job_detail import format_log_tail

    content = call_node(node, f"/jobs/{validate_job_id(job_id)}/log-tails?previous=1")
    if as_json:
        typer.echo(content)
        return
    response = parse_response(LogTailsResponse, content)
    for tail in response.tails:
        typer.echo("\n".join(format_log_tail(tail)))
    if not response.tails:
        typer.echo(f"note: no output of a failed or earlier attempt of {job_id} was found", err=True)
    if response.unavailable:
        typer.echo(f"note: could not search {', '.join(response.unavailable)} for saved output", err=True)


def _print_log(node: NodeTarget, job_id: str, *, follow: bool, as_json: bool) -> None:
    """Print a job's log page by page. If the job moves, continue with the log on its new node."""
    from p2p.api.schemas.responses import JobLogResponse

    path = f"/jobs/{validate_job_id(job_id)}/log"
    offset = 0
    log_node = ""
    outage_s = 0.0
    note = ""
    while True:
        try:
            content = call_node(node, f"{path}?{urlencode({'from': offset})}")
        except NodeUnreachable:
            if not follow or not log_node or outage_s >= OUTAGE_MAX_S:
                raise
            outage_s += POLL_S
            time.sleep(POLL_S)
            continue

        outage_s = 0.0
        page = parse_response(JobLogResponse, content)
        if log_node and page.node != log_node:
            typer.echo(f"note: {job_id} is on {page.node} now", err=True)
            offset = 0
            log_node = page.node
            continue
        offset = page.next
        log_node = page.node

        if as_json:
            typer.echo(content)
        else:
            if page.note and not note:
                typer.echo(f"note: {page.note}", err=True)
            note = page.note
            for line in page.lines:
                typer.echo(line)
        if page.ended or not (page.lines or follow):
            return
        if not page.lines:
            time.sleep(POLL_S)
