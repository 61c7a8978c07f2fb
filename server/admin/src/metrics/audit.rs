//! Failed logins, and the gaps of the audit log.

use corelane_audit::{Protocol, failed_logins, lost_entries};

use super::names as n;
use super::page::Page;

pub(super) fn write(page: &mut Page) {
    let mut failed = page.metric(&n::FAILED_LOGINS);
    for (name, protocol) in [("kafka", Protocol::Kafka), ("http", Protocol::Http)] {
        failed.add(&[("protocol", &name)], failed_logins(protocol));
    }
    page.single(&n::AUDIT_LOST, lost_entries());
}
