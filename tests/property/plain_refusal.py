"""How the plain model of the state refuses a command."""


class No(Exception):  # noqa: N818 - an answer
    """The state does not allow it."""


def need(condition: object) -> None:
    if not condition:
        raise No
