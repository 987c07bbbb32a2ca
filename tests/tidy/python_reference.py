"""The documented names in docs/reference/python.md, generated from p2p/client/documented.py.

`python -m tests.tidy.python_reference` writes them; the rest of the page is written by hand.
"""

from collections.abc import Iterable

from p2p.client.documented import CLASSES, DEPRECATED, IMPORTS, MODULES, SCRIPTS, Documented
from tests.tidy import ROOT

PAGE = ROOT / "docs" / "reference" / "python.md"
BEGIN = "<!-- generated from here: python -m tests.tidy.python_reference -->\n"
END = "<!-- to here -->\n"
HEAD = """
## Names from the RingRift documents

RingRift has documents that describe an earlier system. Most of their names work here, imported from `p2p.client`:

    from p2p.client import status

    print(status()["alive_peers"])

In a process that runs a node (`running_node`) these names use that node. Elsewhere they call the node at
`RINGRIFT_P2P_URL`, `P2P_ORCHESTRATOR_URL` or `RINGRIFT_COORDINATOR_URL`, whichever is set first (default
`http://localhost:8770`), with the token in `RINGRIFT_ADMIN_TOKEN`.

* Coroutine functions of the documents are coroutine functions here. The others block, so they raise RulesError on the
  thread of a node: use `asyncio.to_thread` there. `should_rollback`, `last_evaluation`, `get_daemon_status` and
  `get_all_daemon_status` work on any thread. `publish` may be awaited or not.
* Event handlers run on a thread of the client, or in the node if the process runs one.
* `status()` returns the answer of `GET /status` ([format](../formats/status.md)).

| exception | when |
|---|---|
| `NodeUnreachable` | no node answers |
| `NodeRefusal` | the node refuses; has `status` and `code` |
| `RulesError`, `StorageError`, `BusyError` | as inside a node |
| `NotYetAvailable` | a name with *no* in the last column is used; the message says what to use instead |

`ringrift old-names NAME` searches these tables, the settings' variables and the events.

"""


def table(head: str, rows: Iterable[Documented]) -> list[str]:
    """Rows of one kind."""
    lines = [f"| {head} | use | in this version |", "|---|---|---|"]
    return [*lines, *(line(row) for row in rows), ""]


def line(row: Documented) -> str:
    """One row."""
    source = f" (`{row.target.partition(':')[0]}`)" if row.target else ""
    return f"| `{row.documented_name}` | {row.replacement}{source} | {'yes' if row.available else 'no'} |"


def section() -> str:
    """The generated part."""
    lines = [
        *table("import", IMPORTS),
        *table("script", SCRIPTS),
        *table("module", MODULES),
        *table("class, loop, service or file", CLASSES),
        "Names that the documents themselves call deprecated:",
        "",
        *table("name", DEPRECATED),
    ]
    return HEAD + "\n".join(lines)


def python_reference(page: str) -> str:
    """The page with the generated part as it is to be."""
    before, begin, rest = page.partition(BEGIN)
    _, end, after = rest.partition(END)
    assert begin, f"{PAGE} has no {BEGIN}"
    assert end, f"{PAGE} has no {END}"
    return before + BEGIN + section() + END + after


if __name__ == "__main__":
    PAGE.write_text(python_reference(PAGE.read_text()))
