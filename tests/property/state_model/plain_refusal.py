"""How the plain model of the state refuses a command."""


class RefusedError(Exception):
    """The state does not allow it."""


def require(condition: object) -> None:
    if not condition:
        raise RefusedError
