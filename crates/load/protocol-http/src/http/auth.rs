//! Credentials that a request keeps, because its `authorization` header depends on a response.

use hyperscale_net::aws;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Credentials {
    pub(crate) user: String,
    pub(crate) password: String,
}

#[derive(Debug)]
pub(crate) enum RequestAuth {
    Digest(Credentials),
    Ntlm(Credentials),
    /// Each redirect needs a new signature.
    Aws(aws::Signer),
}

/// The authentication scheme for the user and the password in a URL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UrlAuth {
    /// RFC 7617.
    Basic,
    /// RFC 7616.
    Digest,
    /// Windows authentication.
    Ntlm,
}

impl UrlAuth {
    /// Whether this build has the feature `ntlm`.
    pub const HAS_NTLM: bool = cfg!(feature = "ntlm");

    /// Reads the `auth` parameter of a script. As in k6, an unknown name means `basic`.
    #[inline]
    #[must_use]
    pub fn named(name: Option<&str>) -> Self {
        match name {
            Some("digest") => Self::Digest,
            Some("ntlm") => Self::Ntlm,
            _ => Self::Basic,
        }
    }
}
