//! The ends of the certificates in use, which need not be those in the files.

use super::names as n;
use super::page::Page;

pub(super) fn write(page: &mut Page) {
    let all = corelane_tls::expiries();
    let mut ends = page.metric(&n::CERTIFICATE_EXPIRY);
    for each in &all {
        ends.add(&[("listener", &each.name), ("certificate", &"own")], each.certificate_seconds);
        if let Some(seconds) = each.authority_seconds {
            ends.add(&[("listener", &each.name), ("certificate", &"authority")], seconds);
        }
    }
    let mut refusals = page.metric(&n::CERTIFICATE_REFUSED);
    for each in &all {
        refusals.add(&[("listener", &each.name)], u8::from(each.is_renewal_refused));
    }
}
