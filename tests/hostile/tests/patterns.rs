//! A pattern from a client takes little memory, also while it matches.

use corelane_core::limits::REQUEST_PATTERN_COMPILED_BYTES_MAX;
use corelane_core::pattern::of_request;
use corelane_hostile::allocation::Mark;

#[test]
fn the_groups_of_a_pattern_take_no_memory_for_each_state() {
    let pattern = "()".repeat(2_000) + "t{0,100}";
    let mark = Mark::here();
    assert!(of_request(&pattern).expect("is within the limits").is_match("t"));
    let peak_bytes = mark.peak_bytes();
    assert!(peak_bytes <= 32 * REQUEST_PATTERN_COMPILED_BYTES_MAX, "{peak_bytes} bytes");
}
