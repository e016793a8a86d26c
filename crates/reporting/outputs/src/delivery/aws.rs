//! Signs the requests of outputs for AWS, with the credentials in the environment.

use hyper::Method;
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use hyperscale_net::{aws, clock};
use url::Url;

const EXAMPLE: &str = "write `authorization: AWS region:eu-west-1 service:monitoring`";

pub(crate) struct Signer(aws::Signer);

impl Signer {
    /// The signer for an `authorization` value that starts with `AWS`; `None` for any other.
    pub(crate) fn from_authorization(authorization: &str) -> Option<Result<Self, String>> {
        let mut words = authorization.split_whitespace();
        (words.next()? == "AWS").then(|| Self::of(words))
    }

    fn of<'a>(words: impl Iterator<Item = &'a str>) -> Result<Self, String> {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let needed = |name| variable(name).ok_or(format!("an AWS signature needs {name}"));
        let mut region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
        let mut service = None;
        for word in words {
            match word.split_once(':').filter(|(_, value)| !value.is_empty()) {
                Some(("region", value)) => region = Some(value.to_owned()),
                Some(("service", value)) => service = Some(value.to_owned()),
                // The word may be a key, so the error does not quote it.
                _ => return Err(format!("`authorization` has an unknown word; {EXAMPLE}")),
            }
        }
        Ok(Self(aws::Signer {
            region: region.ok_or(format!("the region is missing; set AWS_REGION, or {EXAMPLE}"))?,
            service: service.ok_or(format!("the service is missing; {EXAMPLE}"))?,
            key_id: needed("AWS_ACCESS_KEY_ID")?,
            secret: needed("AWS_SECRET_ACCESS_KEY")?,
            token: variable("AWS_SESSION_TOKEN"),
        }))
    }

    /// Adds the headers of a signature, which is valid for some minutes.
    pub(crate) fn sign(
        &self,
        method: &Method,
        url: &Url,
        headers: &mut HeaderMap,
        body: &[u8],
    ) -> Result<(), String> {
        let line = |(name, value): (&HeaderName, &HeaderValue)| {
            (name.to_string(), String::from_utf8_lossy(value.as_bytes()).into_owned())
        };
        let mut lines = headers.iter().map(line).collect();
        let content = || aws::content_hash([body]);
        self.0
            .sign((method.as_str(), url), &mut lines, content, clock::wall_millis())
            .map_err(|error| error.to_string())?;
        let header = |(name, value): (String, String)| {
            Some((HeaderName::try_from(name).ok()?, HeaderValue::try_from(value).ok()?))
        };
        let signed = lines.into_iter().map(header).collect::<Option<_>>();
        *headers = signed.ok_or("cannot sign for AWS: a header is invalid")?;
        Ok(())
    }
}
