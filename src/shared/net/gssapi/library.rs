//! Safe wrappers around the system's GSSAPI library. All unsafe Kerberos code is in this module.
//!
//! The types follow RFC 2744, as defined in MIT's headers for 32-bit and 64-bit Linux, and in Apple's.
#![expect(
    unsafe_code,
    reason = "a C library loaded at run time has no safe interface"
)]

use nix::libc::{self, c_char, c_int, c_void};
use std::ffi::{CStr, CString};
use std::fmt;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::ptr::{null, null_mut};
use std::sync::OnceLock;

const FILE: &CStr = if cfg!(target_os = "macos") {
    c"/System/Library/Frameworks/GSS.framework/GSS"
} else {
    c"libgssapi_krb5.so.2"
};

/// 1.2.840.113554.1.2.2
const KERBEROS: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x12, 0x01, 0x02, 0x02];
/// 1.3.6.1.5.5.2
const SPNEGO: &[u8] = &[0x2b, 0x06, 0x01, 0x05, 0x05, 0x02];
/// 1.2.840.113554.1.2.2.1, the form `HTTP/host@REALM`.
const PRINCIPAL: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x12, 0x01, 0x02, 0x02, 0x01];
/// 1.2.840.113554.1.2.1.4, the form `HTTP@host`.
const SERVICE: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x12, 0x01, 0x02, 0x01, 0x04];

const ACCEPT: c_int = 2;
const INDEFINITE: u32 = u32::MAX;
/// The status bits that indicate an error.
const ERRORS: u32 = 0xffff_0000;
const CONTINUE_NEEDED: u32 = 1;
/// The two kinds of status codes: GSSAPI and mechanism-specific.
const STANDARD: c_int = 1;
const MECHANISM: c_int = 2;

/// An opaque handle to a name, credential or context.
type Handle = *mut c_void;

#[repr(C)]
struct Buffer {
    length: usize,
    value: *mut c_void,
}

/// Apple packs all these structures on Intel processors, which moves a field only in this one.
#[repr(C)]
#[cfg_attr(all(target_os = "macos", target_arch = "x86_64"), repr(packed(2)))]
struct Oid {
    length: u32,
    elements: *const c_void,
}

#[repr(C)]
struct OidSet {
    count: usize,
    elements: *const Oid,
}

#[repr(C)]
struct Setting {
    key: *const c_char,
    value: *const c_char,
}

#[repr(C)]
struct Settings {
    count: u32,
    elements: *const Setting,
}

impl Buffer {
    const fn empty() -> Self {
        Self {
            length: 0,
            value: null_mut(),
        }
    }

    /// Creates a read-only input buffer, valid for the lifetime of `bytes`.
    fn of(bytes: &[u8]) -> Self {
        Self {
            length: bytes.len(),
            value: bytes.as_ptr().cast_mut().cast(),
        }
    }
}

impl Oid {
    fn of(bytes: &'static [u8]) -> Self {
        Self {
            length: bytes.len() as u32,
            elements: bytes.as_ptr().cast(),
        }
    }
}

type AcquireFrom = unsafe extern "C" fn(
    *mut u32,
    Handle,
    u32,
    *const OidSet,
    c_int,
    *const Settings,
    *mut Handle,
    *mut *mut OidSet,
    *mut u32,
) -> u32;
type Release = unsafe extern "C" fn(*mut u32, *mut Handle) -> u32;

/// The required functions of the library, which is never unloaded.
pub(super) struct Library {
    import_name: unsafe extern "C" fn(*mut u32, *const Buffer, *const Oid, *mut Handle) -> u32,
    /// Only servers need it, and macOS lacks it.
    acquire_cred_from: Result<AcquireFrom, String>,
    accept_sec_context: unsafe extern "C" fn(
        *mut u32,
        *mut Handle,
        Handle,
        *const Buffer,
        *const c_void,
        *mut Handle,
        *mut *const Oid,
        *mut Buffer,
        *mut u32,
        *mut u32,
        *mut Handle,
    ) -> u32,
    init_sec_context: unsafe extern "C" fn(
        *mut u32,
        Handle,
        *mut Handle,
        Handle,
        *const Oid,
        u32,
        u32,
        *const c_void,
        *const Buffer,
        *mut *const Oid,
        *mut Buffer,
        *mut u32,
        *mut u32,
    ) -> u32,
    display_name: unsafe extern "C" fn(*mut u32, Handle, *mut Buffer, *mut *const Oid) -> u32,
    display_status:
        unsafe extern "C" fn(*mut u32, u32, c_int, *const Oid, *mut u32, *mut Buffer) -> u32,
    release_buffer: unsafe extern "C" fn(*mut u32, *mut Buffer) -> u32,
    release_name: Release,
    release_cred: Release,
    delete_sec_context: unsafe extern "C" fn(*mut u32, *mut Handle, *mut Buffer) -> u32,
}

/// The server's credential. The library allows concurrent use from any thread.
pub(super) struct Credential(Owned);

// SAFETY: MIT's library protects credentials with its own locks (see its `doc/threads.txt`).
unsafe impl Send for Credential {}
// SAFETY: as above.
unsafe impl Sync for Credential {}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credential")
    }
}

/// A name or a credential, released on drop.
struct Owned {
    library: &'static Library,
    handle: Handle,
    release: Release,
}

impl Drop for Owned {
    fn drop(&mut self) {
        // SAFETY: the handle came from this library and is released once; null is allowed.
        unsafe { (self.release)(&mut 0, &mut self.handle) };
    }
}

/// A context, deleted on drop.
struct Context {
    library: &'static Library,
    handle: Handle,
}

impl Drop for Context {
    fn drop(&mut self) {
        // SAFETY: the handle came from this library and is deleted once; null is allowed.
        unsafe { (self.library.delete_sec_context)(&mut 0, &mut self.handle, null_mut()) };
    }
}

/// A buffer allocated by the library, released on drop.
struct Output {
    library: &'static Library,
    buffer: Buffer,
}

impl Output {
    fn bytes(&self) -> &[u8] {
        if self.buffer.value.is_null() {
            return &[];
        }
        // SAFETY: the library has filled the buffer with this many bytes, which remain valid until it is released.
        unsafe { std::slice::from_raw_parts(self.buffer.value.cast(), self.buffer.length) }
    }

    fn text(&self) -> String {
        String::from_utf8_lossy(self.bytes()).into_owned()
    }
}

impl Drop for Output {
    fn drop(&mut self) {
        // SAFETY: the library has filled this buffer, or it is empty, which is allowed.
        unsafe { (self.library.release_buffer)(&mut 0, &mut self.buffer) };
    }
}

/// Returns the function `name` of an open library.
fn function<F: Copy>(library: Handle, name: &CStr) -> Result<F, String> {
    // SAFETY: the library is open, and the name is NUL-terminated.
    let found = unsafe { libc::dlsym(library, name.as_ptr()) };
    if found.is_null() {
        return Err(format!("missing symbol {}", name.to_string_lossy()));
    }
    assert_eq!(
        size_of::<F>(),
        size_of_val(&found),
        "function pointers must be pointer-sized"
    );
    // SAFETY: each caller specifies the function's type as declared in the library's headers.
    Ok(unsafe { std::mem::transmute_copy(&found) })
}

fn last_error() -> String {
    // SAFETY: takes no arguments; the returned string is valid on this thread until the next call.
    let text = unsafe { libc::dlerror() };
    if text.is_null() {
        return "failed to load it".to_owned();
    }
    // SAFETY: the pointer is non-null, so it refers to a NUL-terminated string.
    unsafe { CStr::from_ptr(text) }
        .to_string_lossy()
        .into_owned()
}

impl Library {
    /// Loads the library on first use.
    pub(super) fn open() -> Result<&'static Self, String> {
        static LIBRARY: OnceLock<Library> = OnceLock::new();
        if let Some(library) = LIBRARY.get() {
            return Ok(library);
        }
        // SAFETY: the system's library, including its initializers, is as trusted as the system itself.
        let handle = unsafe { libc::dlopen(FILE.as_ptr(), libc::RTLD_NOW | libc::RTLD_LOCAL) };
        if handle.is_null() {
            return Err(last_error());
        }
        let library = Self {
            import_name: function(handle, c"gss_import_name")?,
            acquire_cred_from: function(handle, c"gss_acquire_cred_from"),
            accept_sec_context: function(handle, c"gss_accept_sec_context")?,
            init_sec_context: function(handle, c"gss_init_sec_context")?,
            display_name: function(handle, c"gss_display_name")?,
            display_status: function(handle, c"gss_display_status")?,
            release_buffer: function(handle, c"gss_release_buffer")?,
            release_name: function(handle, c"gss_release_name")?,
            release_cred: function(handle, c"gss_release_cred")?,
            delete_sec_context: function(handle, c"gss_delete_sec_context")?,
        };
        Ok(LIBRARY.get_or_init(|| library))
    }

    /// Acquires the credential of `principal` from a keytab.
    pub(super) fn acceptor(
        &'static self,
        principal: &str,
        keytab: &Path,
    ) -> Result<Credential, String> {
        let acquire_cred_from = self.acquire_cred_from.clone()?;
        let name = self.name(principal, PRINCIPAL)?;
        let file = CString::new([b"FILE:", keytab.as_os_str().as_bytes()].concat());
        let file = file.map_err(|_| "its path contains a NUL byte".to_owned())?;
        let setting = Setting {
            key: c"keytab".as_ptr(),
            value: file.as_ptr(),
        };
        let settings = Settings {
            count: 1,
            elements: &raw const setting,
        };
        let oids = [Oid::of(KERBEROS), Oid::of(SPNEGO)];
        let mechanisms = OidSet {
            count: oids.len(),
            elements: oids.as_ptr(),
        };
        let mut credential = self.owned(self.release_cred);
        let mut minor = 0;
        // SAFETY: all pointers are valid for the duration of the call, and the last two may be null.
        let major = unsafe {
            acquire_cred_from(
                &mut minor,
                name.handle,
                INDEFINITE,
                &raw const mechanisms,
                ACCEPT,
                &raw const settings,
                &mut credential.handle,
                null_mut(),
                null_mut(),
            )
        };
        self.check(major, minor)?;
        Ok(Credential(credential))
    }

    /// Returns the token for a service, `HTTP@host`.
    pub(super) fn initiate(&'static self, service: &str) -> Result<Vec<u8>, String> {
        self.initiate_by(SPNEGO, service).map_err(|general| {
            // SPNEGO reports only that no mechanism works; Kerberos reports the cause.
            self.initiate_by(KERBEROS, service).err().unwrap_or(general)
        })
    }

    fn initiate_by(
        &'static self,
        mechanism: &'static [u8],
        service: &str,
    ) -> Result<Vec<u8>, String> {
        let name = self.name(service, SERVICE)?;
        let mut context = self.context();
        let mut token = self.output();
        let mechanism = Oid::of(mechanism);
        let mut minor = 0;
        // SAFETY: all pointers are valid for the duration of the call, and null selects the defaults.
        let major = unsafe {
            (self.init_sec_context)(
                &mut minor,
                null_mut(),
                &mut context.handle,
                name.handle,
                &raw const mechanism,
                0,
                0,
                null(),
                null(),
                null_mut(),
                &mut token.buffer,
                null_mut(),
                null_mut(),
            )
        };
        self.check(major, minor)?;
        Ok(token.bytes().to_vec())
    }

    fn name(&'static self, text: &str, form: &'static [u8]) -> Result<Owned, String> {
        let mut name = self.owned(self.release_name);
        let (text, form) = (Buffer::of(text.as_bytes()), Oid::of(form));
        let mut minor = 0;
        // SAFETY: the library copies the name and its type before the call returns.
        let major = unsafe {
            (self.import_name)(
                &mut minor,
                &raw const text,
                &raw const form,
                &mut name.handle,
            )
        };
        self.check(major, minor)?;
        Ok(name)
    }

    fn owned(&'static self, release: Release) -> Owned {
        Owned {
            library: self,
            handle: null_mut(),
            release,
        }
    }

    fn context(&'static self) -> Context {
        Context {
            library: self,
            handle: null_mut(),
        }
    }

    fn output(&'static self) -> Output {
        Output {
            library: self,
            buffer: Buffer::empty(),
        }
    }

    /// Converts a failure status into the library's error message.
    fn check(&'static self, major: u32, minor: u32) -> Result<(), String> {
        if major & ERRORS == 0 {
            return Ok(());
        }
        let of_mechanism = self.status_message(minor, MECHANISM);
        // The mechanism's message names the cause; the GSSAPI message is generic.
        Err(if minor == 0 || of_mechanism.is_empty() {
            self.status_message(major, STANDARD)
        } else {
            of_mechanism
        })
    }

    fn status_message(&'static self, status: u32, kind: c_int) -> String {
        /// Upper bound on the number of lines in a status message.
        const LINES_MAX: usize = 8;
        let mechanism = Oid::of(KERBEROS);
        let mut more = 0;
        let mut lines = Vec::new();
        while lines.len() < LINES_MAX {
            let mut line = self.output();
            // SAFETY: all pointers are valid for the duration of the call.
            let major = unsafe {
                (self.display_status)(
                    &mut 0,
                    status,
                    kind,
                    &raw const mechanism,
                    &mut more,
                    &mut line.buffer,
                )
            };
            if major & ERRORS != 0 {
                break;
            }
            lines.push(line.text().trim().to_owned());
            if more == 0 {
                break;
            }
        }
        lines.join("; ")
    }
}

impl Credential {
    /// Accepts a client's token. Returns the client's principal and the final token, which may be empty.
    pub(super) fn accept(&self, token: &[u8]) -> Result<(String, Vec<u8>), String> {
        let library = self.0.library;
        let mut context = library.context();
        let mut client = library.owned(library.release_name);
        let mut reply = library.output();
        let mut mechanism: *const Oid = null();
        let token = Buffer::of(token);
        let mut minor = 0;
        // SAFETY: all pointers are valid for the duration of the call, and unneeded outputs may be null.
        let major = unsafe {
            (library.accept_sec_context)(
                &mut minor,
                &mut context.handle,
                self.0.handle,
                &raw const token,
                null(),
                &mut client.handle,
                &mut mechanism,
                &mut reply.buffer,
                null_mut(),
                null_mut(),
                null_mut(),
            )
        };
        library.check(major, minor)?;
        if major & CONTINUE_NEEDED != 0 {
            return Err(
                "the client requires more than one round trip, which is not supported".to_owned(),
            );
        }
        if !is_kerberos(mechanism) {
            return Err("the client did not use Kerberos".to_owned());
        }
        let mut name = library.output();
        // SAFETY: the call above set the client's name, and the name type output may be null.
        let major = unsafe {
            (library.display_name)(&mut minor, client.handle, &mut name.buffer, null_mut())
        };
        library.check(major, minor)?;
        let principal = String::from_utf8(name.bytes().to_vec());
        let principal =
            principal.map_err(|_| "the client's principal is not valid UTF-8".to_owned())?;
        Ok((principal, reply.bytes().to_vec()))
    }
}

/// Returns whether a mechanism is Kerberos. Other installed mechanisms, such as NTLM, use different principal names.
fn is_kerberos(mechanism: *const Oid) -> bool {
    // SAFETY: the library returns null or a static OID of its own.
    let Some(oid) = (unsafe { mechanism.as_ref() }) else {
        return false;
    };
    // SAFETY: the OID's `elements` point to `length` bytes.
    let bytes =
        unsafe { std::slice::from_raw_parts(oid.elements.cast::<u8>(), oid.length as usize) };
    bytes == KERBEROS
}
