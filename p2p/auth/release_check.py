"""A cluster runs one release: nodes name theirs in every request, and refuse those of another one."""

from ringrift_core.config.version import VERSION

NODE_PRODUCT = "ringrift-node"
NODE_USER_AGENT = f"{NODE_PRODUCT}/{VERSION}"
OTHER_RELEASE = "other_release"  # the code of the refusal
ONE_RELEASE_REMEDY = "stop all nodes, install the newer release on each, and start them with the same data folders"


def is_node_of_other_release(user_agent: str) -> bool:
    """Whether a request comes from a node of another release. Other programs may have any release."""
    return user_agent.partition("/")[0] == NODE_PRODUCT and user_agent != NODE_USER_AGENT
