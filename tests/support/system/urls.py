"""Opens URLs for tests that poll a server which is still starting."""

from urllib.error import HTTPError
from urllib.request import urlopen


def open_url(*arguments, **options):
    """Like `urlopen`, but closes an error response, which would otherwise warn in whichever test collects it."""
    try:
        return urlopen(*arguments, **options)
    except HTTPError as error:
        error.close()
        raise
