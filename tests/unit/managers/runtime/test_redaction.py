"""Secret settings are masked in the logs that leave a node."""

from managers.runtime.redaction import list_secret_settings, redact_lines
from ringrift_core.config.schema import Settings


def test_every_webhook_url_is_masked_and_no_other_setting():
    urls = tuple(f"https://chat.invalid/hooks/{letter * 12}" for letter in "abc")
    settings = Settings.model_validate({"notify": {"url": urls[0], "urls": urls[1:]}, "node": {"node_id": "laptop"}})
    line = f"laptop cannot post to {' or '.join(urls)}"
    assert redact_lines([line], list_secret_settings(settings)) == ("laptop cannot post to *** or *** or ***",)
