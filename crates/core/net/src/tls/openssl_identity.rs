//! Lets OpenSSL choose a client certificate whenever a server asks for one.

#![expect(unsafe_code, reason = "the `openssl` crate has no wrappers for these functions")]

use std::ffi::{c_int, c_void};
use std::sync::LazyLock;

use foreign_types::ForeignTypeRef as _;
use openssl::error::ErrorStack;
use openssl::ex_data::Index;
use openssl::pkey::{PKey, Private};
use openssl::ssl::{SslContext, SslContextBuilder, SslRef};
use openssl::stack::StackRef;
use openssl::x509::{X509, X509Name, X509NameRef};
use openssl_sys::{SSL, SSL_CTX, stack_st_X509_NAME};

use super::config_error::TlsConfigError;

unsafe extern "C" {
    fn SSL_CTX_set_cert_cb(
        context: *mut SSL_CTX,
        callback: unsafe extern "C" fn(*mut SSL, *mut c_void) -> c_int,
        argument: *mut c_void,
    );
    fn SSL_get0_peer_CA_list(session: *const SSL) -> *const stack_st_X509_NAME;
    fn SSL_certs_clear(session: *mut SSL);
}

/// The slot in which a context keeps its identities.
static SLOT: LazyLock<Result<Index<SslContext, Vec<Identity>>, ErrorStack>> =
    LazyLock::new(SslContext::new_ex_index);

/// A client certificate with its key.
#[derive(Clone)]
pub(super) struct Identity {
    leaf: X509,
    intermediates: Vec<X509>,
    key: PKey<Private>,
}

impl Identity {
    pub(super) fn from_pem(chain: &str, key: &str) -> Result<Self, TlsConfigError> {
        // Without a password, OpenSSL would ask for one on the terminal if the key is encrypted.
        let key = PKey::private_key_from_pem_passphrase(key.as_bytes(), b"")
            .map_err(TlsConfigError::OpenSslKey)?;

        let mut chain = X509::stack_from_pem(chain.as_bytes())?.into_iter();
        let leaf = chain.next().ok_or(TlsConfigError::KeyMismatch)?;
        if !leaf.public_key()?.public_eq(&key) {
            return Err(TlsConfigError::KeyMismatch);
        }
        Ok(Self { leaf, intermediates: chain.collect(), key })
    }

    fn has_issuer(&self, name: &X509NameRef) -> bool {
        self.intermediates.iter().chain([&self.leaf]).any(|certificate| {
            certificate.issuer_name().try_cmp(name).is_ok_and(std::cmp::Ordering::is_eq)
        })
    }
}

/// Makes a context send the first identity from a CA that the server names, or else the first of
/// all. The server may also ask after the handshake.
pub(super) fn offer_identities(
    builder: &mut SslContextBuilder,
    identities: Vec<Identity>,
) -> Result<(), ErrorStack> {
    builder.set_ex_data(SLOT.clone()?, identities);
    // SAFETY: The builder owns a valid context, and the callback ignores its second argument.
    unsafe { SSL_CTX_set_cert_cb(builder.as_ptr(), on_request, std::ptr::null_mut()) };
    // SAFETY: The builder owns a valid context, in which this sets a flag.
    unsafe { openssl_sys::SSL_CTX_set_post_handshake_auth(builder.as_ptr(), 1) };
    Ok(())
}

unsafe extern "C" fn on_request(session: *mut SSL, _: *mut c_void) -> c_int {
    // SAFETY: OpenSSL passes a valid session, and leaves it alone until the callback returns.
    let session = unsafe { SslRef::from_ptr_mut(session) };
    // The handshake reports the errors that are on OpenSSL's stack.
    choose_identity(session).inspect_err(ErrorStack::put).is_ok().into()
}

fn choose_identity(session: &mut SslRef) -> Result<(), ErrorStack> {
    let Some(identities) = session.ssl_context().ex_data(SLOT.clone()?) else { return Ok(()) };
    let accepted = accepted_issuers(session).and_then(|names| {
        identities.iter().find(|identity| names.iter().any(|name| identity.has_issuer(name)))
    });
    let Some(identity) = accepted.or(identities.first()).cloned() else { return Ok(()) };

    // An earlier request on this connection may have chosen another identity.
    // SAFETY: The session is valid, and borrowed exclusively, so nothing refers to its certificates.
    unsafe { SSL_certs_clear(session.as_ptr()) };
    session.set_certificate(&identity.leaf)?;
    session.set_private_key(&identity.key)?;
    identity.intermediates.into_iter().try_for_each(|issuer| session.add_chain_cert(issuer))
}

fn accepted_issuers(session: &SslRef) -> Option<&StackRef<X509Name>> {
    // SAFETY: The session is valid.
    let names = unsafe { SSL_get0_peer_CA_list(session.as_ptr()) };
    // SAFETY: The list is not null, and belongs to the session, whose borrow keeps it unchanged.
    (!names.is_null()).then(|| unsafe { StackRef::from_ptr(names.cast_mut()) })
}
