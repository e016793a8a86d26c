//! Signs the requests of outputs for AWS, with the credentials in the environment.

use hyper::{HeaderMap, Method};
use hyperscale_net::{aws, clock};
use url::Url;

use crate::delivery::endpoint::parse_header;
use crate::delivery::failure::Failure;

const ADVICE: &str = "write `authorization: AWS region:eu-west-1 service:monitoring`";

#[derive(Debug, thiserror::Error)]
pub(crate) enum SignerError {
    /// The word may be a secret key, so the error does not quote it.
    #[error("`authorization` has an unknown word; {ADVICE}")]
    UnknownWord,
    #[error("the region is missing; set AWS_REGION, or {ADVICE}")]
    MissingRegion,
    #[error("the service is missing; {ADVICE}")]
    MissingService,
    #[error("an AWS signature needs {0}")]
    MissingVariable(&'static str),
}

pub(crate) struct Signer(aws::Signer);

impl Signer {
    /// Parses an `authorization` value such as `AWS region:eu-west-1 service:monitoring`. Returns
    /// `None` if the value has another scheme than `AWS`.
    pub(crate) fn from_authorization(authorization: &str) -> Result<Option<Self>, SignerError> {
        let mut words = authorization.split_whitespace();
        if words.next() != Some("AWS") {
            return Ok(None);
        }

        let mut region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
        let mut service = None;
        for word in words {
            match word.split_once(':').filter(|(_, value)| !value.is_empty()) {
                Some(("region", value)) => region = Some(value.to_owned()),
                Some(("service", value)) => service = Some(value.to_owned()),
                _ => return Err(SignerError::UnknownWord),
            }
        }

        Ok(Some(Self(aws::Signer {
            region: region.ok_or(SignerError::MissingRegion)?,
            service: service.ok_or(SignerError::MissingService)?,
            key_id: required_variable("AWS_ACCESS_KEY_ID")?,
            secret: required_variable("AWS_SECRET_ACCESS_KEY")?,
            token: variable("AWS_SESSION_TOKEN"),
        })))
    }

    /// Adds the headers of a signature. A signature expires within minutes, so each attempt needs
    /// a new one.
    pub(crate) fn sign(
        &self,
        method: &Method,
        url: &Url,
        headers: &mut HeaderMap,
        body: &[u8],
    ) -> Result<(), Failure> {
        let mut pairs = Vec::new();
        for (name, value) in headers.iter() {
            pairs.push((name.to_string(), String::from_utf8_lossy(value.as_bytes()).into_owned()));
        }

        let content_hash = || aws::content_hash([body]);
        self.0
            .sign((method.as_str(), url), &mut pairs, content_hash, clock::wall_millis())
            .map_err(Failure::permanent)?;

        *headers = pairs
            .iter()
            .map(|(name, value)| parse_header(name, value.as_bytes()))
            .collect::<Result<_, _>>()
            .map_err(|_invalid| Failure::permanent("cannot sign for AWS: a header is invalid"))?;
        Ok(())
    }
}

/// Reads an environment variable. An empty value counts as unset.
fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn required_variable(name: &'static str) -> Result<String, SignerError> {
    variable(name).ok_or(SignerError::MissingVariable(name))
}
