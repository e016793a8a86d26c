//! The `auth` of a step, for the protocols on top of HTTP.

use hyperscale_expr::{EvalError, Scope};
use hyperscale_net::{aws, clock};
use hyperscale_plan::expr::Template;
use hyperscale_protocol::{Keys, PrepareError};
use url::Url;

use crate::http::render::rendered;

/// The keys into which `auth` is compiled.
pub(crate) const AUTH_KEYS: [&str; 3] = ["authorization", "aws", "oauth2"];

/// The credentials in the keys of a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Credentials {
    None,
    /// The value of the `authorization` header.
    Header(String),
    /// The VU's OAuth token.
    Token,
    Aws(Box<aws::Signer>),
}

impl Credentials {
    /// Reads one of the [`AUTH_KEYS`].
    pub(crate) fn from_keys(keys: &Keys<'_>) -> Result<Self, CredentialsError> {
        Ok(match (keys.text("authorization"), keys.0.get("aws")) {
            (Some(value), _) if value.contains(char::is_control) => {
                return Err(CredentialsError::LineBreak);
            }
            (Some(value), _) => Self::Header(value),
            (None, Some(aws)) => Self::Aws(signer(|name| Keys(aws).text(name)).into()),
            (None, None) if keys.flag_or_false("oauth2") => Self::Token,
            (None, None) => Self::None,
        })
    }

    /// Adds the credentials to a request's headers. `token` is the VU's OAuth header. Signing for
    /// AWS also normalizes the URL.
    pub(crate) fn authorize(
        &self,
        method: &str,
        url: &mut Url,
        body: &[u8],
        headers: &mut Vec<(String, String)>,
        token: Option<&str>,
    ) -> Result<(), CredentialsError> {
        let value = match self {
            Self::None => None,
            Self::Header(value) => Some(value.as_str()),
            Self::Token => token,
            Self::Aws(signer) => {
                signer.normalize(url);
                let content = || aws::content_hash([body]);
                return signer
                    .sign((method, url), headers, content, clock::wall_millis())
                    .map_err(CredentialsError::Aws);
            }
        };

        headers.extend(value.map(|value| ("authorization".to_owned(), value.to_owned())));
        Ok(())
    }
}

/// Credentials cannot be sent in a header.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CredentialsError {
    #[error("the credentials contain a line break")]
    LineBreak,
    #[error(transparent)]
    Aws(aws::InvalidCredentials),
}

impl From<CredentialsError> for PrepareError {
    fn from(error: CredentialsError) -> Self {
        Self::protocol(error)
    }
}

fn signer(value_of: impl Fn(&str) -> Option<String>) -> aws::Signer {
    let [region, service, key_id, secret] =
        ["region", "service", "access_key_id", "secret_access_key"]
            .map(|name| value_of(name).unwrap_or_default());
    let token = value_of("session_token").filter(|token| !token.is_empty());
    aws::Signer { region, service, key_id, secret, token }
}

/// The signer for the keys of `auth: aws`.
pub(crate) fn rendered_signer(
    keys: &[(String, Template)],
    scope: &mut dyn Scope,
) -> Result<aws::Signer, EvalError> {
    let values = keys.iter().map(|(name, value)| Ok((name, rendered(value, scope)?)));
    let values: Vec<_> = values.collect::<Result<_, EvalError>>()?;
    Ok(signer(|name| {
        values.iter().find(|(known, _)| *known == name).map(|(_, value)| value.clone())
    }))
}
