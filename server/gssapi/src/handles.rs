//! Safe calls of the library. Each of its objects has one owner here, which releases it.
//!
//! The library lets any thread use an object, but only one at a time. It keeps the text of an error for each thread, so
//! [`check`] follows its call at once.

use std::ffi::{CStr, CString, c_int};
use std::ptr::{null, null_mut};
use std::time::Duration;

use bytes::Bytes;
use corelane_core::security::kerberos::KerberosError;

use crate::library::{Buffer, Handle, KeyValue, KeyValueSet, Library, Oid, OidSet, library};

/// Object identifiers in DER: 1.2.840.113554.1.2.2, its name type for principals, and that for `service@host`.
const KERBEROS: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02";
const PRINCIPAL_NAME: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02\x01";
const SERVICE_NAME: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x01\x04";

const COMPLETE: u32 = 0;
const CONTINUE_NEEDED: u32 = 1;
const MUTUAL_FLAG: u32 = 2;
const INTEGRITY_FLAG: u32 = 32;
const MAJOR_STATUS: c_int = 1;
const MINOR_STATUS: c_int = 2;

/// The code of `krb5.h` for a message that a replay cache knows.
pub(crate) const REPLAY: i32 = -1_765_328_350;

/// Codes of `krb5.h` that may pass. Kafka retries the first three: a client or a ticket that is not yet valid, and a
/// replay, which two connections in one microsecond can cause. The others mean that no KDC answers.
const RETRIABLE: [i32; 5] = [-1_765_328_363, -1_765_328_351, REPLAY, -1_765_328_228, -1_765_328_355];

/// A failed call.
#[derive(Clone)]
pub(crate) struct Failure {
    /// An `errno`, or a negative code of `krb5.h`.
    pub(crate) code: i32,
    pub(crate) text: String,
}

impl Failure {
    /// The error with `what` was attempted in front.
    pub(crate) fn during(self, what: &str) -> KerberosError {
        KerberosError { message: format!("{what}: {}", self.text), is_retriable: RETRIABLE.contains(&self.code) }
    }

    pub(crate) fn with_remedy(self, remedy: &str) -> Self {
        Self { text: format!("{}; {remedy}", self.text), ..self }
    }
}

impl From<KerberosError> for Failure {
    fn from(error: KerberosError) -> Self {
        Self { code: 0, text: error.message }
    }
}

pub(crate) fn c_string(text: &str) -> Result<CString, Failure> {
    CString::new(text).map_err(|_| Failure { code: 0, text: "a path or a name has a NUL character".to_owned() })
}

fn oid(der: &'static [u8]) -> Oid {
    Oid { length: der.len() as u32, elements: der.as_ptr() }
}

/// The library only reads such a buffer.
fn input(bytes: &[u8]) -> Buffer {
    Buffer { length: bytes.len(), value: bytes.as_ptr() }
}

/// A buffer that the library fills.
struct Output(&'static Library, Buffer);

impl Output {
    fn new(library: &'static Library) -> Self {
        Self(library, Buffer { length: 0, value: null() })
    }

    fn bytes(&self) -> Bytes {
        if self.1.value.is_null() {
            return Bytes::new();
        }
        // SAFETY: the library has allocated and written this many bytes.
        Bytes::copy_from_slice(unsafe { std::slice::from_raw_parts(self.1.value, self.1.length) })
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        // SAFETY: the buffer is empty or the library's.
        unsafe { (self.0.gss_release_buffer)(&mut 0, &mut self.1) };
    }
}

fn check(library: &'static Library, expected: u32, major: u32, minor: u32) -> Result<(), Failure> {
    if major == expected {
        return Ok(());
    }
    let describe = |status, kind| {
        let mut text = Output::new(library);
        // SAFETY: every pointer is a reference.
        unsafe { (library.gss_display_status)(&mut 0, status, kind, &oid(KERBEROS), &mut 0, &mut text.1) };
        String::from_utf8_lossy(&text.bytes()).trim_end_matches('\0').to_owned()
    };
    // The library gives a number of its own even to a mechanism's status 0, whose text is that of `errno` 0.
    let detail = (minor != 0).then(|| describe(minor, MINOR_STATUS));
    let detail = detail.filter(|text| !matches!(text.as_str(), "" | "Success" | "Unknown error" | "Unknown code 0"));
    Err(Failure { code: minor.cast_signed(), text: detail.unwrap_or_else(|| describe(major, MAJOR_STATUS)) })
}

pub(crate) struct Name(&'static Library, Handle);

// SAFETY: see the head of this file.
unsafe impl Send for Name {}

impl Name {
    pub(crate) fn of_principal(principal: &str) -> Result<Self, Failure> {
        Self::import(principal, PRINCIPAL_NAME)
    }

    /// The library completes the host's name as `krb5.conf` says, and finds its realm. That may ask DNS, here and not
    /// again at each use of the name.
    pub(crate) fn of_service(service: &str, host: &str) -> Result<Self, Failure> {
        let given = Self::import(&format!("{service}@{host}"), SERVICE_NAME)?;
        let mut name = Self(given.0, null_mut());
        let mut minor = 0;
        // SAFETY: the given name is live.
        let major = unsafe { (name.0.gss_canonicalize_name)(&mut minor, given.1, &oid(KERBEROS), &mut name.1) };
        check(name.0, COMPLETE, major, minor).map(|()| name)
    }

    fn import(text: &str, kind: &'static [u8]) -> Result<Self, Failure> {
        let mut name = Self(library()?, null_mut());
        let mut minor = 0;
        // SAFETY: the library copies the text and its kind.
        let major = unsafe { (name.0.gss_import_name)(&mut minor, &input(text.as_bytes()), &oid(kind), &mut name.1) };
        check(name.0, COMPLETE, major, minor).map(|()| name)
    }

    fn text(&self) -> Result<String, Failure> {
        let mut text = Output::new(self.0);
        let mut minor = 0;
        // SAFETY: the name is live, and its kind is optional.
        let major = unsafe { (self.0.gss_display_name)(&mut minor, self.1, &mut text.1, null_mut()) };
        check(self.0, COMPLETE, major, minor)?;
        // A lossy conversion would give two principals one name.
        String::from_utf8(text.bytes().into()).map_err(|_| Failure { code: 0, text: "the name is not UTF-8".into() })
    }
}

impl Drop for Name {
    fn drop(&mut self) {
        // SAFETY: the handle is null or live.
        unsafe { (self.0.gss_release_name)(&mut 0, &mut self.1) };
    }
}

#[derive(Clone, Copy)]
pub(crate) enum Usage {
    Initiate = 1,
    Accept = 2,
}

/// Keys or tickets, for the mechanism Kerberos alone.
pub(crate) struct Credential(&'static Library, Handle);

// SAFETY: see the head of this file.
unsafe impl Send for Credential {}

impl Credential {
    /// `store` names the files and caches. With a `client_keytab`, this asks the KDC.
    pub(crate) fn acquire(principal: Option<&str>, usage: Usage, store: &[(&CStr, &str)]) -> Result<Self, Failure> {
        let mut credential = Self(library()?, null_mut());
        let name = principal.map(Name::of_principal).transpose()?;
        let values = store.iter().map(|(_, value)| c_string(value)).collect::<Result<Vec<_>, _>>()?;
        let pairs =
            store.iter().zip(&values).map(|((key, _), value)| KeyValue { key: key.as_ptr(), value: value.as_ptr() });
        let pairs: Vec<_> = pairs.collect();
        let set = KeyValueSet { count: pairs.len() as u32, elements: pairs.as_ptr() };
        let kerberos = oid(KERBEROS);
        let mut minor = 0;
        // SAFETY: `name`, `values`, `pairs` and `kerberos` outlive the call, which copies what it keeps. The null
        // pointers are optional.
        let major = unsafe {
            (credential.0.gss_acquire_cred_from)(
                &mut minor,
                name.as_ref().map_or(null_mut(), |name| name.1),
                0,
                &OidSet { count: 1, elements: &raw const kerberos },
                usage as c_int,
                if pairs.is_empty() { null() } else { &raw const set },
                &mut credential.1,
                null_mut(),
                null_mut(),
            )
        };
        check(credential.0, COMPLETE, major, minor).map(|()| credential)
    }
}

impl Drop for Credential {
    fn drop(&mut self) {
        // SAFETY: the handle is null or live.
        unsafe { (self.0.gss_release_cred)(&mut 0, &mut self.1) };
    }
}

/// The keys of one login.
pub(crate) struct SecurityContext(&'static Library, Handle);

// SAFETY: see the head of this file.
unsafe impl Send for SecurityContext {}

impl SecurityContext {
    /// Verifies a ticket. Returns the context, the client's principal and the reply.
    pub(crate) fn accept(credential: &Credential, token: &[u8]) -> Result<(Self, String, Bytes), Failure> {
        let library = credential.0;
        let mut context = Self(library, null_mut());
        let mut client = Name(library, null_mut());
        let mut reply = Output::new(library);
        let mut minor = 0;
        // SAFETY: the credential is live, and the null pointers are optional.
        let major = unsafe {
            (library.gss_accept_sec_context)(
                &mut minor,
                &mut context.1,
                credential.1,
                &input(token),
                null_mut(),
                &mut client.1,
                null_mut(),
                &mut reply.1,
                null_mut(),
                null_mut(),
                null_mut(),
            )
        };
        // Only variants of Kerberos that SASL does not use need a second token.
        check(library, COMPLETE, major, minor)?;
        Ok((context, client.text()?, reply.bytes()))
    }

    /// Makes a client's first token, and tells the rest of its ticket's life. This asks the KDC, unless the credential
    /// has a ticket for `target`.
    pub(crate) fn initiate(credential: &Credential, target: &Name) -> Result<(Self, Bytes, Duration), Failure> {
        let mut context = Self(credential.0, null_mut());
        let (token, seconds) = context.init(credential.1, target, &[], CONTINUE_NEEDED)?;
        Ok((context, token, Duration::from_secs(seconds.into())))
    }

    /// Checks the reply to that token. The library needs no credential for it.
    pub(crate) fn confirm(&mut self, target: &Name, reply: &[u8]) -> Result<(), Failure> {
        self.init(null_mut(), target, reply, COMPLETE).map(drop)
    }

    fn init(
        &mut self,
        credential: Handle,
        target: &Name,
        token: &[u8],
        expected: u32,
    ) -> Result<(Bytes, u32), Failure> {
        let mut output = Output::new(self.0);
        let mut seconds = 0;
        let mut minor = 0;
        // SAFETY: each handle is null or live, and the null pointers are optional.
        let major = unsafe {
            (self.0.gss_init_sec_context)(
                &mut minor,
                credential,
                &mut self.1,
                target.1,
                &oid(KERBEROS),
                MUTUAL_FLAG | INTEGRITY_FLAG,
                0,
                null_mut(),
                &input(token),
                null_mut(),
                &mut output.1,
                &mut 0,
                &mut seconds,
            )
        };
        check(self.0, expected, major, minor).map(|()| (output.bytes(), seconds))
    }

    pub(crate) fn wrap(&mut self, message: &[u8]) -> Result<Bytes, Failure> {
        let mut token = Output::new(self.0);
        let mut minor = 0;
        // SAFETY: the handle is null or live, and the null pointer is optional.
        let major = unsafe { (self.0.gss_wrap)(&mut minor, self.1, 0, 0, &input(message), null_mut(), &mut token.1) };
        check(self.0, COMPLETE, major, minor).map(|()| token.bytes())
    }

    pub(crate) fn unwrap(&mut self, token: &[u8]) -> Result<Bytes, Failure> {
        // The library rotates the bytes of a token in place.
        let mut copy = token.to_vec();
        let token = Buffer { length: copy.len(), value: copy.as_mut_ptr() };
        let mut message = Output::new(self.0);
        let mut minor = 0;
        // SAFETY: the handle is null or live, `copy` outlives the call, and the null pointers are optional.
        let major = unsafe { (self.0.gss_unwrap)(&mut minor, self.1, &token, &mut message.1, null_mut(), null_mut()) };
        check(self.0, COMPLETE, major, minor).map(|()| message.bytes())
    }
}

impl Drop for SecurityContext {
    fn drop(&mut self) {
        // SAFETY: the handle is null or live, and the token is optional.
        unsafe { (self.0.gss_delete_sec_context)(&mut 0, &mut self.1, null_mut()) };
    }
}
