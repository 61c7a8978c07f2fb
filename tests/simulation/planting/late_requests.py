"""Mistakes that let a request undo a later one, after its sender has given it up."""

from .mistake import Check, Edit, Mistake, Suite

MARKERS = "server/src/coordination/markers.rs"
ORDER = "server/src/transport/order.rs"


def scenario(test: str) -> Check:
    return Check(Suite.SIMULATION, f"scenarios::late_requests::{test}")


def never(file: str, condition: str) -> Edit:
    return Edit(file, condition, f"!PLANTED && {condition}")


MISTAKES = {
    "1": Mistake(
        "a leader takes every marker",
        [never(MARKERS, "!log.markers.admit("), never(ORDER, "open_at.is_none()")],
        [scenario("a_late_marker_does_not_commit_the_next_transaction")],
    ),
    "2": Mistake(
        "a leader takes the markers of its earlier leadership",
        [Edit(MARKERS, "log.led_since().at", "if PLANTED { sent.sent_after } else { log.led_since().at }")],
        [scenario("a_late_marker_is_refused_by_a_leader_that_has_returned")],
    ),
    "3": Mistake(
        "the request of a closed connection is always served",
        [never(ORDER, "open_at.is_none()")],
        [scenario("a_late_end"), scenario("a_late_commit"), scenario("a_late_change")],
    ),
    "4": Mistake(
        "the close of a connection is not awaited",
        [never(ORDER, "sent_after < latest.newest_opened_at")],
        [scenario("a_late_commit_is_dropped_only")],
    ),
    "5": Mistake(
        "a change overtakes one that is in progress",
        [never(ORDER, "change.may_follow(running)")],
        [scenario("a_wide_commit")],
    ),
}
