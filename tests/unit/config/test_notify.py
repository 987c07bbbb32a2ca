"""The URL for messages is checked, and shown to nobody: whoever knows it may write to its owner."""

import pytest

from config.environment import ConfigError
from config.loading import load

URL = "https://hooks.example.org/T0/a-secret"


def test_a_url_is_kept_and_not_shown():
    loaded = load(overrides={"notify.url": URL}, environment={})
    url = loaded.settings.notify.url
    assert url is not None
    assert url.get_secret_value() == URL
    shown = (loaded.explain("notify.url"), loaded.settings.model_dump_json(), repr(loaded.settings))
    assert not any("a-secret" in text for text in shown)


@pytest.mark.parametrize("text", ["hooks.example.org/x", "ftp://example.org", "https://", "https://[x", "https://a:b/"])
def test_what_is_no_web_address_is_refused_with_an_example(text: str):
    with pytest.raises(ConfigError, match=r"notify\.url is .*; use a URL such as https://"):
        load(overrides={"notify.url": text}, environment={})
