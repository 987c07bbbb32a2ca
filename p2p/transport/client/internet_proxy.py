"""Chooses the proxy for a call to the internet. Calls between nodes never use one."""

from urllib.parse import urlsplit
from urllib.request import getproxies_environment, proxy_bypass


def find_proxy(url: str) -> str | None:
    """Return the proxy that HTTPS_PROXY, HTTP_PROXY, ALL_PROXY and NO_PROXY choose for a URL, or None.

    aiohttp's `trust_env` would also send the credentials in ~/.netrc, which conflict with an API key.
    """
    parts = urlsplit(url)
    proxies = getproxies_environment()
    proxy = proxies.get(parts.scheme) or proxies.get("all")
    if not proxy or proxy_bypass(parts.netloc.rpartition("@")[2]):
        return None
    return proxy if "://" in proxy else f"http://{proxy}"
