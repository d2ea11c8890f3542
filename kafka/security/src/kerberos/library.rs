//! The C functions that Kerberos needs: MIT's GSSAPI library (RFC 2744), which is loaded on first use, and two of libc's.
//! Everything here may block. No handle of the library outlives the call that created it.

use crate::Secret;
use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::net::IpAddr;
use std::ptr::{null, null_mut};
use std::sync::LazyLock;
use std::time::Duration;
use std::{fmt, io, mem, thread};

const FILE: &CStr = c"libgssapi_krb5.so.2";

/// 1.2.840.113554.1.2.2. Credentials have only this mechanism, so that no SPNEGO or NTLM token is accepted.
const KERBEROS_V5: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02";
const PRINCIPAL_NAME: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02\x01";
const HOST_BASED_NAME: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x01\x04";
const INTEGRITY_FLAG: u32 = 32;
/// The minor status of the error with the number 0 in RFC 4120, section 7.5.9.
const PROTOCOL_ERRORS_BASE: i32 = -1_765_328_384;
/// `KRB5_KDC_UNREACH`, and the response of a KDC that cannot reach its database.
const KDC_UNAVAILABLE: [i32; 2] = [PROTOCOL_ERRORS_BASE + 156, PROTOCOL_ERRORS_BASE + 29];
/// The error of RFC 4120 for a keytab that lacks the key version of a ticket.
pub(super) const BAD_KEY_VERSION: u8 = 44;

type Handle = *mut c_void;

#[repr(C)]
struct Buffer {
    len: usize,
    bytes: *const u8,
}

#[repr(C)]
struct Oid {
    len: u32,
    bytes: *const u8,
}

#[repr(C)]
struct OidSet {
    count: usize,
    oids: *const Oid,
}

#[repr(C)]
struct Store {
    count: u32,
    pairs: *const [*const c_char; 2],
}

macro_rules! functions {
    ($($name:ident($($argument:ty),*) $(-> $result:ty)?;)*) => {
        /// The loaded library.
        pub(super) struct Library {
            $($name: unsafe extern "C" fn($($argument),*) $(-> $result)?,)*
        }

        impl Library {
            fn resolve(handle: Handle) -> Result<Library, String> {
                Ok(Library {$($name: {
                    let address = symbol(handle, stringify!($name))?;
                    // SAFETY: the type is the function's prototype in MIT's headers, which the soname fixes.
                    unsafe { mem::transmute::<Handle, unsafe extern "C" fn($($argument),*) $(-> $result)?>(address) }
                },)*})
            }
        }
    };
}

functions! {
    gss_import_name(*mut u32, *const Buffer, *const Oid, *mut Handle) -> u32;
    gss_display_name(*mut u32, Handle, *mut Buffer, *mut *const Oid) -> u32;
    gss_compare_name(*mut u32, Handle, Handle, *mut c_int) -> u32;
    gss_inquire_context(
        *mut u32, Handle, *mut Handle, *mut Handle, *mut u32, *mut *const Oid, *mut u32, *mut c_int, *mut c_int
    ) -> u32;
    gss_acquire_cred_from(
        *mut u32, Handle, u32, *const OidSet, c_int, *const Store, *mut Handle, *mut *mut OidSet, *mut u32
    ) -> u32;
    gss_init_sec_context(
        *mut u32, Handle, *mut Handle, Handle, *const Oid, u32, u32, Handle, *const Buffer, *mut *const Oid, *mut Buffer,
        *mut u32, *mut u32
    ) -> u32;
    gss_accept_sec_context(
        *mut u32, *mut Handle, Handle, *const Buffer, Handle, *mut Handle, *mut *const Oid, *mut Buffer, *mut u32, *mut u32,
        *mut Handle
    ) -> u32;
    gss_export_sec_context(*mut u32, *mut Handle, *mut Buffer) -> u32;
    gss_import_sec_context(*mut u32, *const Buffer, *mut Handle) -> u32;
    gss_wrap(*mut u32, Handle, c_int, u32, *const Buffer, *mut c_int, *mut Buffer) -> u32;
    gss_unwrap(*mut u32, Handle, *const Buffer, *mut Buffer, *mut c_int, *mut u32) -> u32;
    gss_display_status(*mut u32, u32, c_int, *const Oid, *mut u32, *mut Buffer) -> u32;
    gss_release_name(*mut u32, *mut Handle) -> u32;
    gss_release_cred(*mut u32, *mut Handle) -> u32;
    gss_release_buffer(*mut u32, *mut Buffer) -> u32;
    gss_delete_sec_context(*mut u32, *mut Handle, *mut Buffer) -> u32;
    krb5_init_context(*mut Handle) -> i32;
    krb5_free_context(Handle);
    krb5_get_default_realm(Handle, *mut *mut c_char) -> i32;
    krb5_free_default_realm(Handle, *mut c_char);
    krb5_get_host_realm(Handle, *const c_char, *mut *mut *mut c_char) -> i32;
    krb5_free_host_realm(Handle, *mut *mut c_char) -> i32;
    krb5_cc_resolve(Handle, *const c_char, *mut Handle) -> i32;
    krb5_cc_destroy(Handle, Handle) -> i32;
}

/// A failed call.
#[derive(Clone, Debug)]
pub(super) struct Error {
    minor: u32,
    text: String,
}

/// A name that the library has to parse.
#[derive(Clone, Debug)]
pub(super) enum Name {
    /// `service/host@REALM` or `user@REALM`. The realm defaults to that of `krb5.conf`.
    Principal(String),
    /// `service@host`, which the library canonicalizes and maps to a realm as `krb5.conf` says.
    HostBased(String),
}

/// What credentials are for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Usage {
    Initiate = 1,
    Accept = 2,
}

/// An established security context in its exported form, which includes the session key.
#[derive(Clone, Debug)]
pub(crate) struct Context(Secret<Vec<u8>>);

/// The keys of a keytab, or the tickets of a cache.
pub(super) struct Credential<'a> {
    handle: Owned<'a>,
    /// The remaining lifetime of a client's tickets.
    pub(super) lifetime: Duration,
}

/// What a server learns from a valid ticket.
pub(super) struct Accepted {
    pub(super) principal: String,
    /// Empty unless the client requests mutual authentication.
    pub(super) token: Vec<u8>,
    /// The offer that was passed in, wrapped.
    pub(super) offer: Vec<u8>,
    pub(super) context: Context,
}

#[derive(Clone, Copy)]
enum Kind {
    Name,
    Credential,
    Context,
}

/// A handle of this kind, or null. It is released when dropped.
struct Owned<'a> {
    library: &'a Library,
    kind: Kind,
    raw: Handle,
}

/// Returns the library. A failure to load it is final.
pub(super) fn load() -> Result<&'static Library, String> {
    static LOADED: LazyLock<Result<Library, String>> = LazyLock::new(|| {
        // SAFETY: the name is a C string. The library is never closed, so its functions stay valid.
        let handle = unsafe { libc::dlopen(FILE.as_ptr(), libc::RTLD_NOW | libc::RTLD_LOCAL) };
        if handle.is_null() { Err(loader_error()) } else { Library::resolve(handle) }
    });
    LOADED.as_ref().map_err(|why| {
        format!(
            "Kerberos needs MIT's GSSAPI library, which cannot be loaded: {why}. Install libgssapi-krb5-2 (Debian, \
             Ubuntu) or krb5-libs (Red Hat)"
        )
    })
}

fn symbol(handle: Handle, name: &str) -> Result<Handle, String> {
    let name = c_string(name).map_err(|error| error.text)?;
    // SAFETY: `dlopen` has returned the handle, and the name is a C string.
    let address = unsafe { libc::dlsym(handle, name.as_ptr()) };
    if address.is_null() { Err(loader_error()) } else { Ok(address) }
}

fn loader_error() -> String {
    // SAFETY: `dlerror` returns null or a C string, which is valid until this thread's next call of the loader.
    unsafe { libc::dlerror().as_ref().map(|text| CStr::from_ptr(text).to_string_lossy().into_owned()) }
        .unwrap_or_default()
}

impl Library {
    /// Opens the credentials of `principal`, or the default ones, in a credential store such as `[("keytab", PATH)]`.
    /// With a `client_keytab` and an empty `ccache`, this requests a ticket-granting ticket from the KDC.
    pub(super) fn acquire(
        &self,
        principal: Option<&str>,
        usage: Usage,
        store: &[(&str, &str)],
    ) -> Result<Credential<'_>, Error> {
        let name = principal.map(|it| self.import(&Name::Principal(it.to_owned()))).transpose()?;
        let texts = store.iter().map(|(key, value)| Ok([c_string(key)?, c_string(value)?]));
        let texts = texts.collect::<Result<Vec<_>, Error>>()?;
        let pairs = Vec::from_iter(texts.iter().map(|[key, value]| [key.as_ptr(), value.as_ptr()]));
        let store = Store { count: pairs.len() as u32, pairs: pairs.as_ptr() };
        let mechanism = oid(KERBEROS_V5);
        let mechanisms = OidSet { count: 1, oids: &mechanism };

        let (mut handle, mut seconds) = (self.owned(Kind::Credential), 0);
        // SAFETY: every pointer is to a local that outlives the call, or is an optional argument's null.
        self.call(|minor| unsafe {
            (self.gss_acquire_cred_from)(
                minor,
                name.as_ref().map_or(null_mut(), |it| it.raw),
                0,
                &mechanisms,
                usage as c_int,
                if pairs.is_empty() { null() } else { &store },
                &mut handle.raw,
                null_mut(),
                &mut seconds,
            )
        })?;
        Ok(Credential { handle, lifetime: Duration::from_secs(seconds.into()) })
    }

    /// Verifies a client's first token, and wraps `offer` with the session key. With a `server`, only the keys of that
    /// principal count.
    pub(super) fn accept(
        &self,
        keys: &Credential<'_>,
        server: Option<&str>,
        token: &[u8],
        offer: &[u8],
    ) -> Result<Accepted, Error> {
        let (mut context, mut client) = (self.owned(Kind::Context), self.owned(Kind::Name));
        // SAFETY: as in `acquire`. The library only reads the token.
        let token = self.output(|minor, out| unsafe {
            (self.gss_accept_sec_context)(
                minor,
                &mut context.raw,
                keys.handle.raw,
                &buffer(token),
                null_mut(),
                &mut client.raw,
                null_mut(),
                out,
                null_mut(),
                null_mut(),
                null_mut(),
            )
        })?;
        if let Some(server) = server {
            self.check_server(&context, server)?;
        }
        // SAFETY: the library has set the name, because the context is complete.
        let name = self.output(|minor, out| unsafe { (self.gss_display_name)(minor, client.raw, out, null_mut()) })?;
        let principal = String::from_utf8(name).map_err(|_| Error::other("the client's principal is not UTF-8"))?;
        let offer = self.wrap_with(&context, offer)?;
        Ok(Accepted { principal, token, offer, context: self.export(context)? })
    }

    /// Returns the first token for a server, the context, and the remaining lifetime of the ticket. Contacts the KDC unless
    /// the cache has that ticket.
    pub(super) fn initiate(
        &self,
        tickets: &Credential<'_>,
        server: &Name,
    ) -> Result<(Vec<u8>, Context, Duration), Error> {
        let (server, mut context, mut seconds) = (self.import(server)?, self.owned(Kind::Context), 0);
        // SAFETY: as in `acquire`.
        let token = self.output(|minor, out| unsafe {
            (self.gss_init_sec_context)(
                minor,
                tickets.handle.raw,
                &mut context.raw,
                server.raw,
                &oid(KERBEROS_V5),
                INTEGRITY_FLAG,
                0,
                null_mut(),
                null(),
                null_mut(),
                out,
                null_mut(),
                &mut seconds,
            )
        })?;
        Ok((token, self.export(context)?, Duration::from_secs(seconds.into())))
    }

    /// Signs a context's last outgoing message.
    pub(super) fn wrap(&self, context: &Context, message: &[u8]) -> Result<Vec<u8>, Error> {
        self.wrap_with(&self.restore(context)?, message)
    }

    /// Verifies a context's only incoming message. The outer error is this machine's, and the inner one is about the token.
    pub(super) fn unwrap(&self, context: &Context, token: &[u8]) -> Result<Result<Vec<u8>, Error>, Error> {
        let context = self.restore(context)?;
        // SAFETY: as in `acquire`. The library only reads the token.
        let message = self.output(|minor, out| unsafe {
            (self.gss_unwrap)(minor, context.raw, &buffer(token), out, null_mut(), null_mut())
        });
        Ok(message)
    }

    /// Whether `krb5.conf` can be parsed. A missing file counts as empty.
    pub(super) fn has_valid_config(&self) -> bool {
        self.with_krb5(|_| Some(())).is_some()
    }

    /// The realm of `host` in `[domain_realm]` of `krb5.conf`.
    pub(super) fn host_realm(&self, host: &str) -> Option<String> {
        let host = c_string(host).ok()?;
        let realm = self.with_krb5(|krb5| {
            let mut realms: *mut *mut c_char = null_mut();
            // SAFETY: on success `realms` is a list of C strings that ends with null. The first is copied before it is freed.
            unsafe {
                if (self.krb5_get_host_realm)(krb5, host.as_ptr(), &mut realms) != 0 {
                    return None;
                }
                let first = *realms;
                let realm = (!first.is_null()).then(|| CStr::from_ptr(first).to_string_lossy().into_owned());
                (self.krb5_free_host_realm)(krb5, realms);
                realm
            }
        });
        realm.filter(|it| !it.is_empty())
    }

    /// `default_realm` of `krb5.conf`.
    pub(super) fn default_realm(&self) -> Option<String> {
        self.with_krb5(|krb5| {
            let mut text = null_mut();
            // SAFETY: on success `text` is a C string, which is copied before it is freed.
            unsafe {
                ((self.krb5_get_default_realm)(krb5, &mut text) == 0).then(|| {
                    let realm = CStr::from_ptr(text).to_string_lossy().into_owned();
                    (self.krb5_free_default_realm)(krb5, text);
                    realm
                })
            }
        })
    }

    /// Frees a ticket cache.
    pub(super) fn destroy_cache(&self, name: &str) {
        self.with_krb5(|krb5| {
            let (name, mut cache) = (c_string(name).ok()?, null_mut());
            // SAFETY: `cache` is used only if it was resolved, and destroying it also closes it.
            unsafe {
                ((self.krb5_cc_resolve)(krb5, name.as_ptr(), &mut cache) == 0)
                    .then(|| (self.krb5_cc_destroy)(krb5, cache))
            }
        });
    }

    fn with_krb5<T>(&self, work: impl FnOnce(Handle) -> Option<T>) -> Option<T> {
        let mut krb5 = null_mut();
        // SAFETY: the pointer is to a local.
        if unsafe { (self.krb5_init_context)(&mut krb5) } != 0 {
            return None;
        }
        let result = work(krb5);
        // SAFETY: the context was created above, and is not used again.
        unsafe { (self.krb5_free_context)(krb5) };
        result
    }

    fn import(&self, name: &Name) -> Result<Owned<'_>, Error> {
        let (text, kind) = match name {
            Name::Principal(text) => (text, PRINCIPAL_NAME),
            Name::HostBased(text) => (text, HOST_BASED_NAME),
        };
        let mut name = self.owned(Kind::Name);
        // SAFETY: as in `acquire`. The library copies the text and the type.
        self.call(|minor| unsafe {
            (self.gss_import_name)(minor, &buffer(text.as_bytes()), &oid(kind), &mut name.raw)
        })?;
        Ok(name)
    }

    /// Fails unless a key of `server` has decrypted the ticket of an accepted context.
    fn check_server(&self, context: &Owned<'_>, server: &str) -> Result<(), Error> {
        let (expected, mut actual) = (self.import(&Name::Principal(server.to_owned()))?, self.owned(Kind::Name));
        // SAFETY: as in `acquire`.
        self.call(|minor| unsafe {
            (self.gss_inquire_context)(
                minor,
                context.raw,
                null_mut(),
                &mut actual.raw,
                null_mut(),
                null_mut(),
                null_mut(),
                null_mut(),
                null_mut(),
            )
        })?;
        let mut is_equal: c_int = 0;
        // SAFETY: as in `acquire`.
        self.call(|minor| unsafe { (self.gss_compare_name)(minor, actual.raw, expected.raw, &mut is_equal) })?;
        if is_equal == 0 {
            let minor = (PROTOCOL_ERRORS_BASE + i32::from(BAD_KEY_VERSION)).cast_unsigned();
            return Err(Error { minor, text: "the key that fits belongs to another principal".to_owned() });
        }
        Ok(())
    }

    fn wrap_with(&self, context: &Owned<'_>, message: &[u8]) -> Result<Vec<u8>, Error> {
        // SAFETY: as in `acquire`. The library only reads the message.
        self.output(|minor, out| unsafe {
            (self.gss_wrap)(minor, context.raw, 0, 0, &buffer(message), null_mut(), out)
        })
    }

    fn export(&self, mut context: Owned<'_>) -> Result<Context, Error> {
        // SAFETY: on success the library deletes the context and sets the handle to null.
        let bytes = self.output(|minor, out| unsafe { (self.gss_export_sec_context)(minor, &mut context.raw, out) })?;
        Ok(Context(Secret(bytes)))
    }

    fn restore(&self, Context(Secret(bytes)): &Context) -> Result<Owned<'_>, Error> {
        let mut context = self.owned(Kind::Context);
        // SAFETY: as in `acquire`. Only `export` creates these bytes.
        self.call(|minor| unsafe { (self.gss_import_sec_context)(minor, &buffer(bytes), &mut context.raw) })?;
        Ok(context)
    }

    fn owned(&self, kind: Kind) -> Owned<'_> {
        Owned { library: self, kind, raw: null_mut() }
    }

    /// Calls a function with the address of its minor status. Kerberos completes a context with one token, so a request
    /// for another is a failure too.
    fn call(&self, function: impl FnOnce(*mut u32) -> u32) -> Result<(), Error> {
        let mut minor = 0;
        let major = function(&mut minor);
        if major == 0 {
            return Ok(());
        }

        // Without a minor status, the library maps 0 to a code whose text says nothing.
        let is_telling = |text: &String| minor != 0 && !["", "Success", "Unknown error"].contains(&text.as_str());
        let detail = Some(self.describe(minor, 2)).filter(is_telling);
        Err(Error { minor, text: crate::printable(&detail.unwrap_or_else(|| self.describe(major, 1))) })
    }

    /// As [`Library::call`], for a function that also fills a buffer.
    fn output(&self, function: impl FnOnce(*mut u32, *mut Buffer) -> u32) -> Result<Vec<u8>, Error> {
        let mut out = Buffer { len: 0, bytes: null() };
        let result = self.call(|minor| function(minor, &mut out));
        let bytes = self.take(out);
        result.map(|()| bytes)
    }

    /// The text of a major (1) or minor (2) status.
    fn describe(&self, status: u32, kind: c_int) -> String {
        let mut out = Buffer { len: 0, bytes: null() };
        // SAFETY: as in `acquire`.
        unsafe { (self.gss_display_status)(&mut 0, status, kind, null(), &mut 0, &mut out) };
        String::from_utf8_lossy(&self.take(out)).into_owned()
    }

    /// Copies and releases a buffer that the library has filled, or left empty.
    fn take(&self, mut out: Buffer) -> Vec<u8> {
        if out.bytes.is_null() {
            return Vec::new();
        }
        // SAFETY: the library has allocated `len` bytes, which stay valid until they are released.
        unsafe {
            let bytes = std::slice::from_raw_parts(out.bytes, out.len).to_vec();
            (self.gss_release_buffer)(&mut 0, &mut out);
            bytes
        }
    }
}

impl Drop for Owned<'_> {
    fn drop(&mut self) {
        if self.raw.is_null() {
            return;
        }
        // SAFETY: the handle is of this kind, and has no other owner.
        unsafe {
            match self.kind {
                Kind::Name => (self.library.gss_release_name)(&mut 0, &mut self.raw),
                Kind::Credential => (self.library.gss_release_cred)(&mut 0, &mut self.raw),
                Kind::Context => (self.library.gss_delete_sec_context)(&mut 0, &mut self.raw, null_mut()),
            };
        }
    }
}

impl Error {
    fn other(text: &str) -> Error {
        Error { minor: 0, text: text.to_owned() }
    }

    /// The number of the error in RFC 4120, if it has one.
    pub(super) fn protocol_code(&self) -> Option<u8> {
        u8::try_from(self.minor.cast_signed().wrapping_sub(PROTOCOL_ERRORS_BASE)).ok().filter(|code| *code < 128)
    }

    /// Whether no KDC could handle the request.
    pub(super) fn is_kdc_unavailable(&self) -> bool {
        KDC_UNAVAILABLE.contains(&self.minor.cast_signed())
    }

    /// Whether a system call has failed.
    pub(super) fn is_of_system(&self) -> bool {
        (1..=libc::EHWPOISON).contains(&self.minor.cast_signed())
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

fn buffer(bytes: &[u8]) -> Buffer {
    Buffer { len: bytes.len(), bytes: bytes.as_ptr() }
}

fn oid(bytes: &'static [u8]) -> Oid {
    Oid { len: bytes.len() as u32, bytes: bytes.as_ptr() }
}

fn c_string(text: &str) -> Result<CString, Error> {
    CString::new(text).map_err(|_| Error::other("a name contains a NUL character"))
}

/// The host name of an address, by reverse lookup.
pub(super) fn host_name(address: IpAddr) -> Option<String> {
    let (text, mut found, mut name) = (c_string(&address.to_string()).ok()?, null_mut(), [0_u8; 1025]);
    // SAFETY: zero is valid for each field of `addrinfo`. On success `found` has an entry, which is freed after its use.
    let status = unsafe {
        let hints = libc::addrinfo { ai_flags: libc::AI_NUMERICHOST, ..mem::zeroed() };
        if libc::getaddrinfo(text.as_ptr(), null(), &hints, &mut found) != 0 {
            return None;
        }
        let (socket, len, into) = ((*found).ai_addr, (*found).ai_addrlen, name.as_mut_ptr().cast());
        let status = libc::getnameinfo(socket, len, into, name.len() as u32, null_mut(), 0, libc::NI_NAMEREQD);
        libc::freeaddrinfo(found);
        status
    };
    Some(CStr::from_bytes_until_nul(&name).ok().filter(|_| status == 0)?.to_str().ok()?.to_owned())
}

/// Starts a thread with all signals blocked, so that they reach the thread that waits for them.
pub(super) fn spawn_without_signals(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    // SAFETY: both sets are locals, and zero is a valid signal set.
    let before = unsafe {
        let (mut all, mut before) = (mem::zeroed(), mem::zeroed());
        libc::sigfillset(&mut all);
        libc::pthread_sigmask(libc::SIG_SETMASK, &all, &mut before);
        before
    };
    let spawned = thread::Builder::new().name(name.to_owned()).spawn(work);
    // SAFETY: the set is the one that was read above.
    unsafe { libc::pthread_sigmask(libc::SIG_SETMASK, &before, null_mut()) };
    spawned.map(drop)
}
