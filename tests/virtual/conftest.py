"""The fixtures of all tests on virtual time."""

import pytest

from tests.support.virtual.cluster import virtual_cluster
from tests.support.virtual.webhook import Webhook


@pytest.fixture
def cluster(tmp_path):
    with virtual_cluster(tmp_path) as cluster:
        yield cluster


@pytest.fixture
def webhook(cluster):
    """The receiver of all nodes' notifications."""
    webhook = Webhook(cluster)
    cluster.settings += (f"notify.url={webhook.url}",)
    return webhook
