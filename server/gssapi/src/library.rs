//! The C declarations of MIT Kerberos (`gssapi.h`, `gssapi_ext.h`, `krb5.h`), and the loading of its library.

use std::error::Error;
use std::ffi::{c_char, c_int, c_void};
use std::sync::OnceLock;

use corelane_core::security::kerberos::KerberosError;

const FILE_NAME: &str = "libgssapi_krb5.so.2";

/// A name, credential, context, keytab or ticket cache of the library.
pub(crate) type Handle = *mut c_void;

#[repr(C)]
pub(crate) struct Buffer {
    pub(crate) length: usize,
    pub(crate) value: *const u8,
}

#[repr(C)]
pub(crate) struct Oid {
    pub(crate) length: u32,
    pub(crate) elements: *const u8,
}

#[repr(C)]
pub(crate) struct OidSet {
    pub(crate) count: usize,
    pub(crate) elements: *const Oid,
}

#[repr(C)]
pub(crate) struct KeyValue {
    pub(crate) key: *const c_char,
    pub(crate) value: *const c_char,
}

#[repr(C)]
pub(crate) struct KeyValueSet {
    pub(crate) count: u32,
    pub(crate) elements: *const KeyValue,
}

/// `krb5_keytab_entry`
#[repr(C)]
pub(crate) struct KeytabEntry {
    _magic: i32,
    pub(crate) principal: Handle,
    _timestamp: i32,
    _version: u32,
    _key: Key,
}

/// `krb5_keyblock`
#[repr(C)]
struct Key {
    _magic: i32,
    _kind: i32,
    _length: u32,
    _contents: *mut u8,
}

macro_rules! functions {
    ($($name:ident($($parameter:ident: $type:ty),*) $(-> $result:ty)?;)*) => {
        pub(crate) struct Library {
            $(pub(crate) $name: unsafe extern "C" fn($($parameter: $type),*) $(-> $result)?,)*
            /// Never dropped, so the functions stay valid.
            _file: libloading::Library,
        }

        fn load() -> Result<Library, libloading::Error> {
            // SAFETY: the library's initialisers have no preconditions, and each type below is that of its header. The
            // search for a symbol includes libkrb5, on which the library depends.
            unsafe {
                let file = libloading::Library::new(FILE_NAME)?;
                Ok(Library { $($name: *file.get(stringify!($name))?,)* _file: file })
            }
        }
    };
}

functions! {
    gss_import_name(minor: &mut u32, text: &Buffer, kind: &Oid, name: &mut Handle) -> u32;
    gss_canonicalize_name(minor: &mut u32, name: Handle, mechanism: &Oid, canonical: &mut Handle) -> u32;
    gss_display_name(minor: &mut u32, name: Handle, text: &mut Buffer, kind: *mut *const Oid) -> u32;
    gss_release_name(minor: &mut u32, name: &mut Handle) -> u32;
    gss_acquire_cred_from(
        minor: &mut u32, name: Handle, seconds: u32, mechanisms: &OidSet, usage: c_int, store: *const KeyValueSet,
        credential: &mut Handle, actual_mechanisms: *mut *const OidSet, actual_seconds: *mut u32
    ) -> u32;
    gss_release_cred(minor: &mut u32, credential: &mut Handle) -> u32;
    gss_init_sec_context(
        minor: &mut u32, credential: Handle, context: &mut Handle, target: Handle, mechanism: &Oid, flags: u32,
        seconds: u32, bindings: Handle, input: &Buffer, actual_mechanism: *mut *const Oid, output: &mut Buffer,
        actual_flags: &mut u32, actual_seconds: &mut u32
    ) -> u32;
    gss_accept_sec_context(
        minor: &mut u32, context: &mut Handle, credential: Handle, input: &Buffer, bindings: Handle,
        client: &mut Handle, mechanism: *mut *const Oid, output: &mut Buffer, flags: *mut u32, seconds: *mut u32,
        delegated: *mut Handle
    ) -> u32;
    gss_delete_sec_context(minor: &mut u32, context: &mut Handle, output: *mut Buffer) -> u32;
    gss_wrap(
        minor: &mut u32, context: Handle, encrypts: c_int, quality: u32, input: &Buffer, is_encrypted: *mut c_int,
        output: &mut Buffer
    ) -> u32;
    gss_unwrap(
        minor: &mut u32, context: Handle, input: &Buffer, output: &mut Buffer, is_encrypted: *mut c_int,
        quality: *mut u32
    ) -> u32;
    gss_display_status(
        minor: &mut u32, status: u32, kind: c_int, mechanism: &Oid, position: &mut u32, text: &mut Buffer
    ) -> u32;
    gss_release_buffer(minor: &mut u32, buffer: &mut Buffer) -> u32;
    krb5_init_context(context: &mut Handle) -> i32;
    krb5_free_context(context: Handle);
    krb5_get_error_message(context: Handle, code: i32) -> *const c_char;
    krb5_free_error_message(context: Handle, message: *const c_char);
    krb5_get_default_realm(context: Handle, realm: &mut *mut c_char) -> i32;
    krb5_free_default_realm(context: Handle, realm: *mut c_char);
    krb5_parse_name(context: Handle, text: *const c_char, principal: &mut Handle) -> i32;
    krb5_principal_compare(context: Handle, one: Handle, other: Handle) -> u32;
    krb5_free_principal(context: Handle, principal: Handle);
    krb5_kt_resolve(context: Handle, name: *const c_char, keytab: &mut Handle) -> i32;
    krb5_kt_start_seq_get(context: Handle, keytab: Handle, cursor: &mut Handle) -> i32;
    krb5_kt_next_entry(context: Handle, keytab: Handle, entry: &mut KeytabEntry, cursor: &mut Handle) -> i32;
    krb5_kt_end_seq_get(context: Handle, keytab: Handle, cursor: &mut Handle) -> i32;
    krb5_kt_add_entry(context: Handle, keytab: Handle, entry: &mut KeytabEntry) -> i32;
    krb5_kt_close(context: Handle, keytab: Handle) -> i32;
    krb5_free_keytab_entry_contents(context: Handle, entry: &mut KeytabEntry) -> i32;
    krb5_cc_resolve(context: Handle, name: *const c_char, cache: &mut Handle) -> i32;
    krb5_cc_destroy(context: Handle, cache: Handle) -> i32;
}

/// Loads the library at the first call.
pub(crate) fn library() -> Result<&'static Library, KerberosError> {
    static LIBRARY: OnceLock<Result<Library, String>> = OnceLock::new();
    let explain = |error: libloading::Error| error.source().map_or_else(|| error.to_string(), ToString::to_string);
    LIBRARY.get_or_init(|| load().map_err(explain)).as_ref().map_err(|why| {
        KerberosError::fatal(format!(
            "Kerberos needs the library of MIT Kerberos ({why}); install libgssapi-krb5-2 on Debian and Ubuntu, or \
             krb5-libs on Red Hat"
        ))
    })
}
