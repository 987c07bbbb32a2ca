"""The URL for messages is checked, and shown to nobody: whoever knows it may write to its owner."""

import pytest

from ringrift_core.config.environment import ConfigError
from ringrift_core.config.loading import load_settings

URL = "https://hooks.example.org/T0/a-secret"


def test_a_url_is_kept_and_not_shown():
    loaded = load_settings(overrides={"notify.url": URL}, environment={})
    url = loaded.settings.notify.url
    assert url is not None
    assert url.get_secret_value() == URL
    shown = (loaded.explain("notify.url"), loaded.settings.model_dump_json(), repr(loaded.settings))
    assert not any("a-secret" in text for text in shown)


@pytest.mark.parametrize("text", ["hooks.example.org/x", "ftp://example.org", "https://", "https://[x", "https://a:b/"])
def test_what_is_no_web_address_is_refused_with_an_example(text: str):
    with pytest.raises(ConfigError, match=r"notify\.url is .*; use a URL such as https://"):
        load_settings(overrides={"notify.url": text}, environment={})


@pytest.mark.parametrize("urls", [(URL, f"{URL}?to=a,b"), f"{URL}, {URL}?to=a,b"])
def test_each_of_several_urls_is_used_once_and_not_shown(urls):
    loaded = load_settings(overrides={"notify.url": URL, "notify.urls": urls}, environment={})
    assert loaded.settings.notify.webhook_urls == {"notify.url": URL, "notify.urls[1]": f"{URL}?to=a,b"}
    assert "a-secret" not in loaded.explain("notify") + loaded.settings.model_dump_json()


@pytest.mark.parametrize("path", ["notify.url", "notify.urls"])
def test_an_invalid_list_is_refused_without_quoting_it(path):
    with pytest.raises(ConfigError, match=r"notify\.urls") as error:
        load_settings(overrides={path: (URL, "nonsense")}, environment={})
    assert "hooks.example" not in str(error.value)
