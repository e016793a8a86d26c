//! The URL of a server with its credentials, such as `postgres://ann:secret@db/shop`.

use hyperscale_net::Origin;
use percent_encoding::percent_decode_str;
use url::Url;

use crate::keys::Keys;
use crate::prepare_error::{PrepareError, ServerUrlError};

/// A scheme, its default port, and whether a connection begins with TLS.
pub type Scheme = (&'static str, u16, bool);

/// A parsed URL. User, password, path, and query are percent-decoded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerUrl {
    /// One of the schemes given to [`Self::read`].
    pub scheme: &'static str,
    /// Host and port, which defaults to that of the scheme.
    pub origin: Origin,
    /// From the key `user`, or else from the URL.
    pub user: Option<String>,
    /// From the key `password`, or else from the URL.
    pub password: Option<String>,
    /// Without its first `/`.
    pub path: String,
    /// Names and values, in the order of the URL.
    pub query: Vec<(String, String)>,
}

impl ServerUrl {
    /// Reads the key `url`. The keys `user` and `password` override its credentials.
    ///
    /// # Errors
    /// If the URL is invalid, has no host, or has an unknown scheme or a fragment. No message
    /// repeats the URL, which may contain a password.
    pub fn read(keys: &Keys<'_>, schemes: &[Scheme]) -> Result<Self, PrepareError> {
        let url = keys.0.get("url").and_then(|url| url.as_str()).unwrap_or_default();
        Self::parse(url, keys, schemes)
    }

    /// Like [`Self::read`], with this text for the key `url`. The SQL step uses it after it has
    /// reduced a URL with several hosts to one.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn parse(text: &str, keys: &Keys<'_>, schemes: &[Scheme]) -> Result<Self, PrepareError> {
        let scheme_names = || schemes.iter().map(|(name, ..)| *name).collect();
        // An `@` suggests credentials. Special characters in a password can break the URL, so that
        // error recommends the key `password`.
        let url = Url::parse(text).map_err(|cause| {
            if text.contains('@') {
                ServerUrlError::SyntaxWithCredentials(cause)
            } else {
                ServerUrlError::Syntax { cause, schemes: scheme_names() }
            }
        })?;

        let Some(&(scheme, default_port, is_tls)) =
            schemes.iter().find(|(name, ..)| *name == url.scheme())
        else {
            return Err(ServerUrlError::UnknownScheme { schemes: scheme_names() }.into());
        };
        let Some(host) = url.host_str().filter(|host| !host.is_empty()) else {
            return Err(ServerUrlError::MissingHost { schemes: scheme_names() }.into());
        };
        // A fragment means nothing to a server. It usually comes from an unescaped `#` in a password.
        if url.fragment().is_some() {
            return Err(ServerUrlError::Fragment.into());
        }

        // The brackets around an IPv6 address belong to the URL, not to the address.
        let host = host.trim_matches(['[', ']']).to_owned();
        let port = url.port().unwrap_or(default_port);
        let user_in_url = Some(url.username()).filter(|user| !user.is_empty());
        Ok(Self {
            scheme,
            origin: Origin { is_tls, host, port },
            user: keys.text("user").or_else(|| user_in_url.map(percent_decode)),
            password: keys.text("password").or_else(|| url.password().map(percent_decode)),
            path: percent_decode(url.path().strip_prefix('/').unwrap_or_default()),
            query: url.query_pairs().into_owned().collect(),
        })
    }
}

fn percent_decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}
