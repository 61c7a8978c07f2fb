//! Gets the tickets by which nodes and commands log in.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use corelane_core::security::kerberos::{Initiator, KerberosError, Ticket, TicketCache};

use crate::files::{check_keytab, settings};
use crate::handles::{Credential, Failure, Name, SecurityContext, Usage};
use crate::queues::Queues;
use crate::{ClientSide, Session, keytab_tickets};

/// A client, and the host that it connects to.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Target {
    pub(crate) initiator: Arc<Initiator>,
    pub(crate) host: String,
}

/// Codes of `krb5.h`.
pub(crate) const UNKNOWN_SERVICE: i32 = -1_765_328_377;
const TICKET_EXPIRED: i32 = -1_765_328_352;

static QUEUES: Queues<Target> = Queues::new("the KDC, or for DNS");

/// Gets a ticket for the broker on `host` on another thread, and calls `deliver` there.
pub fn get_ticket(
    initiator: Arc<Initiator>,
    host: String,
    deliver: impl FnOnce(Result<Ticket, KerberosError>) + Send + 'static,
) {
    let target = Target { initiator, host };
    let key = target.clone();
    // The logins behind a failed one would each wait as long for the KDC.
    let fetch = move |()| ticket_for(&target).inspect_err(|error| QUEUES.fail_waiting(&target, error));
    QUEUES.submit(key, Box::new(move |admitted| deliver(admitted.and_then(fetch))));
}

/// Checks the library and the keytab of a client, without the KDC. It blocks.
///
/// # Errors
/// The text names the cause.
pub fn check_initiator(initiator: &Initiator) -> Result<(), KerberosError> {
    match initiator {
        Initiator { principal: Some(principal), keytab: Some(keytab), cache: None, .. } => {
            check_keytab(principal, keytab)
        }
        _ => settings().map(drop),
    }
}

fn ticket_for(target: &Target) -> Result<Ticket, KerberosError> {
    let Target { initiator, host } = target;
    settings()?;
    let what = format!("{} gets no Kerberos ticket for {}/{host}", initiator.name(), initiator.service);
    let cached = initiator.cache.as_ref().map(|cache| from_cache(target, cache));
    let ticket = match (cached, &initiator.keytab) {
        (Some(Ok(ticket)), _) => Ok(ticket),
        (_, Some(_)) => keytab_tickets::ticket_for(target),
        (Some(Err(failure)), None) => Err(failure),
        (None, None) => return Err(KerberosError::fatal(format!("{what}: it has no credentials"))),
    };
    ticket.map_err(|failure| match failure.code {
        UNKNOWN_SERVICE => failure
            .with_remedy(
                "each node must advertise the host name of its principal, and DNS may change that name unless \
                 krb5.conf has dns_canonicalize_hostname = false",
            )
            .during(&what),
        _ => failure.during(&what),
    })
}

fn from_cache(target: &Target, cache: &TicketCache) -> Result<Ticket, Failure> {
    const REMEDY: &str = "run kinit";
    let store = match cache {
        TicketCache::Default => None,
        TicketCache::Named(name) => Some((c"ccache", name.as_str())),
    };
    let credential = Credential::acquire(target.initiator.principal.as_deref(), Usage::Initiate, store.as_slice());
    match begin(target, &credential.map_err(|failure| failure.with_remedy(REMEDY))?, Arc::default()) {
        Ok((ticket, _)) => Ok(ticket),
        Err(failure) if failure.code == TICKET_EXPIRED => Err(failure.with_remedy(REMEDY)),
        Err(failure) => Err(failure),
    }
}

/// Returns the first message of a login, and the rest of its ticket's life.
pub(crate) fn begin(
    Target { initiator, host }: &Target,
    credential: &Credential,
    is_refused: Arc<AtomicBool>,
) -> Result<(Ticket, Duration), Failure> {
    let broker = Name::of_service(&initiator.service, host)?;
    let (context, token, life) = SecurityContext::initiate(credential, &broker)?;
    let context = Box::new(Session { context, client: Some(ClientSide { broker, is_refused }) });
    Ok((Ticket { token, context }, life))
}
