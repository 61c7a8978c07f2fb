//! The way from a shard to the threads that call the Kerberos library.
//!
//! A helper thread submits each call, because a thread that the shard starts would inherit its single core.

use std::sync::Arc;

use corelane_core::security::kerberos::{Accepted, Initiator, KerberosError, Ticket};
use corelane_gssapi::TicketCheck;

use super::Resources;
use super::jobs::Work;
use super::workers::Lane;

pub(in crate::sys) fn accept(resources: &Resources, check: TicketCheck) -> Work<Result<Accepted, KerberosError>> {
    let (work, finish) = resources.jobs.await_result();
    resources.jobs.workers.run_detached(Lane::Compute, move || corelane_gssapi::accept(check, finish));
    work
}

pub(in crate::sys) fn get_ticket(
    resources: &Resources,
    initiator: Arc<Initiator>,
    host: String,
) -> Work<Result<Ticket, KerberosError>> {
    let (work, finish) = resources.jobs.await_result();
    resources.jobs.workers.run_detached(Lane::Compute, move || corelane_gssapi::get_ticket(initiator, host, finish));
    work
}
