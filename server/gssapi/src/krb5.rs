//! Safe calls of libkrb5, for the few things that GSS-API cannot do.

use std::ffi::{CStr, CString};
use std::mem::MaybeUninit;
use std::ptr::null_mut;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::handles::{Failure, c_string};
use crate::library::{Handle, KeytabEntry, Library, library};

/// `KRB5_KT_END`
const NO_MORE_KEYS: i32 = -1_765_328_202;

/// A new name for a ticket cache or a keytab in this process.
pub(crate) fn name_in_memory() -> String {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    format!("MEMORY:corelane-{}", NEXT.fetch_add(1, Ordering::Relaxed))
}

/// A context of the library.
pub(crate) struct Krb5(&'static Library, Handle);

impl Krb5 {
    /// Reads `krb5.conf`.
    pub(crate) fn new() -> Result<Self, Failure> {
        let mut krb5 = Self(library()?, null_mut());
        // SAFETY: the argument is a reference. A failure leaves it null.
        let code = unsafe { (krb5.0.krb5_init_context)(&mut krb5.1) };
        krb5.check(code).map(|()| krb5)
    }

    pub(crate) fn default_realm(&self) -> Option<String> {
        let mut realm = null_mut();
        // SAFETY: the context is live. After a success, `realm` is a C string, which is copied and then freed.
        unsafe {
            ((self.0.krb5_get_default_realm)(self.1, &mut realm) == 0).then(|| {
                let copy = CStr::from_ptr(realm).to_string_lossy().into_owned();
                (self.0.krb5_free_default_realm)(self.1, realm);
                copy
            })
        }
    }

    pub(crate) fn destroy_cache(&self, name: &str) {
        let Ok(name) = CString::new(name) else { return };
        let mut cache = null_mut();
        // SAFETY: the context is live, and the second call consumes the handle of the first.
        unsafe {
            if (self.0.krb5_cc_resolve)(self.1, name.as_ptr(), &mut cache) == 0 {
                (self.0.krb5_cc_destroy)(self.1, cache);
            }
        }
    }

    /// Copies the keys of one principal from a file into a keytab in memory. Fails if there are none.
    pub(crate) fn keys_of(&self, principal: &str, path: &str) -> Result<Keytab<'_>, Failure> {
        let principal = Principal::parse(self, principal)?;
        let file = Keytab::resolve(self, format!("FILE:{path}"))?;
        let copy = Keytab::resolve(self, name_in_memory())?;
        let mut has_key = false;
        file.for_each(|entry| {
            // SAFETY: the context, both principals and the keytab are live, and the library copies the entry.
            self.check(unsafe {
                if (self.0.krb5_principal_compare)(self.1, entry.principal, principal.1) == 0 {
                    return Ok(());
                }
                has_key = true;
                (self.0.krb5_kt_add_entry)(self.1, copy.handle, entry)
            })
        })?;
        if has_key { Ok(copy) } else { Err(Failure { code: 0, text: "No key table entry has that name".to_owned() }) }
    }

    fn check(&self, code: i32) -> Result<(), Failure> {
        if code == 0 {
            return Ok(());
        }
        // SAFETY: both calls allow a null context. The first always returns a C string, which is copied and then freed.
        unsafe {
            let message = (self.0.krb5_get_error_message)(self.1, code);
            let text = CStr::from_ptr(message).to_string_lossy().into_owned();
            (self.0.krb5_free_error_message)(self.1, message);
            Err(Failure { code, text })
        }
    }
}

impl Drop for Krb5 {
    fn drop(&mut self) {
        // SAFETY: the context is null or live.
        unsafe { (self.0.krb5_free_context)(self.1) };
    }
}

struct Principal<'a>(&'a Krb5, Handle);

impl<'a> Principal<'a> {
    /// A name without a realm gets the default one.
    fn parse(krb5: &'a Krb5, text: &str) -> Result<Self, Failure> {
        let text = c_string(text)?;
        let mut handle = null_mut();
        // SAFETY: the context is live, and the library copies the text.
        krb5.check(unsafe { (krb5.0.krb5_parse_name)(krb5.1, text.as_ptr(), &mut handle) })?;
        Ok(Self(krb5, handle))
    }
}

impl Drop for Principal<'_> {
    fn drop(&mut self) {
        let Krb5(library, context) = self.0;
        // SAFETY: the context and the principal are live.
        unsafe { (library.krb5_free_principal)(*context, self.1) };
    }
}

/// An open keytab. One in memory lasts until its last user closes it.
pub(crate) struct Keytab<'a> {
    krb5: &'a Krb5,
    handle: Handle,
    pub(crate) name: String,
}

impl<'a> Keytab<'a> {
    fn resolve(krb5: &'a Krb5, name: String) -> Result<Self, Failure> {
        let text = c_string(&name)?;
        let mut handle = null_mut();
        // SAFETY: the context is live, and the library copies the name.
        krb5.check(unsafe { (krb5.0.krb5_kt_resolve)(krb5.1, text.as_ptr(), &mut handle) })?;
        Ok(Self { krb5, handle, name })
    }

    fn for_each(&self, mut visit: impl FnMut(&mut KeytabEntry) -> Result<(), Failure>) -> Result<(), Failure> {
        let Krb5(library, context) = self.krb5;
        let mut cursor = null_mut();
        // SAFETY: the context and the keytab are live.
        self.krb5.check(unsafe { (library.krb5_kt_start_seq_get)(*context, self.handle, &mut cursor) })?;
        let mut outcome = Ok(());
        while outcome.is_ok() {
            let mut entry = MaybeUninit::<KeytabEntry>::zeroed();
            // SAFETY: the cursor is live, and zeros are a valid entry. A success fills it, and it is freed once.
            unsafe {
                let entry = entry.assume_init_mut();
                match (library.krb5_kt_next_entry)(*context, self.handle, entry, &mut cursor) {
                    0 => {
                        outcome = visit(entry);
                        (library.krb5_free_keytab_entry_contents)(*context, entry);
                    }
                    NO_MORE_KEYS => break,
                    code => outcome = self.krb5.check(code),
                }
            }
        }
        // SAFETY: the cursor is live, and is not used again.
        unsafe { (library.krb5_kt_end_seq_get)(*context, self.handle, &mut cursor) };
        outcome
    }
}

impl Drop for Keytab<'_> {
    fn drop(&mut self) {
        // SAFETY: the context and the keytab are live.
        unsafe { (self.krb5.0.krb5_kt_close)(self.krb5.1, self.handle) };
    }
}
