"""The field lists of the requests and answers that the tests speak, in every version of Kafka 4.3 and in older ones."""

# Each adds its own to APIS.
from harness.messages import (
    administration,
    controllers,
    coordinators,
    groups,
    security,
    share_fetch,
    share_groups,
    share_state,
    streams_groups,
    topics,
    transactions,
)
from harness.messages.api import APIS, WITH_OLD_VERSIONS, Api

__all__ = [
    "APIS", "WITH_OLD_VERSIONS", "Api", "administration", "controllers", "coordinators", "groups", "security",
    "share_fetch", "share_groups", "share_state", "streams_groups", "topics", "transactions",
]
