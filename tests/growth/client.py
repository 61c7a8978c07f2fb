"""A connection that logs in, and knows every message of the schema by the schema's names."""

from types import SimpleNamespace
from typing import Any

from growth.schema import APIS
from harness.connection import Connection
from harness.errors import CONCURRENT_TRANSACTIONS, NOT_LEADER_OR_FOLLOWER
from harness.session import NOT_READY
from harness.waiting import CHANGE_SECONDS_MAX, NotYet, until

# A super user, and a user without rights.
ADMIN, STRANGER = "admin", "stranger"
PASSWORD = "secret"
TEMPORARY = NOT_READY | {CONCURRENT_TRANSACTIONS, NOT_LEADER_OR_FOLLOWER}


def errors(part: object) -> set[int]:
    """The error codes anywhere in a response."""
    if isinstance(part, list):
        return set().union(*map(errors, part))
    if isinstance(part, SimpleNamespace):
        own = {value for name, value in vars(part).items() if name.endswith("error_code") and value}
        return own | errors(list(vars(part).values()))
    return set()


class Client(Connection):
    apis: Any = APIS

    def __init__(self, address: str, user: str = ADMIN, client_id: str = "growth"):
        super().__init__(address, CHANGE_SECONDS_MAX, client_id)
        self.must("SaslHandshake", 1, mechanism="PLAIN")
        self.must("SaslAuthenticate", 1, auth_bytes=f"\0{user}\0{PASSWORD}".encode())

    def must(self, api: str, version: int, **values: object) -> Any:
        """The response to a request that has to succeed."""

        def attempt() -> SimpleNamespace:
            response = self.call(api, version, **values)
            codes = errors(response)
            if codes & TEMPORARY:
                raise NotYet(codes)
            assert not codes, f"{api}: {codes} in {response!r:.1000}"
            return response

        return until(f"{api} succeeds", attempt)
