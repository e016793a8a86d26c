//! Resolves a rendered URL that turns out to be relative, against the test's target.

use serde::{Deserialize, Serialize};
use url::Url;

/// The base URL for a URL that begins with a placeholder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BaseUrl {
    /// The value is a link of a response: `/` is the root of this URL's server.
    Link(String),
    /// The value is a path below this URL, like a fixed one.
    Target(String),
}

impl BaseUrl {
    /// Resolves a relative URL. With the base `http://host/api`, `/items` becomes `/api/items` for
    /// a target, and stays `/items` for a link. `/api/items` stays the same for both.
    pub(super) fn join(&self, relative: &str) -> Result<Url, ResolveError> {
        let (Self::Link(base) | Self::Target(base)) = self;
        let base_url = Url::parse(base)?;
        let base_path = base_url.path().trim_end_matches('/');

        let includes_base_path = relative
            .strip_prefix(base_path)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '?']));
        if includes_base_path
            || base_path.is_empty()
            || relative.starts_with("//")
            || relative.starts_with('?')
        {
            return Ok(base_url.join(relative)?);
        }

        match self {
            Self::Target(_) => {
                let path = relative.strip_prefix('/').unwrap_or(relative);
                Ok(Url::parse(&format!("{base}/{path}"))?)
            }
            Self::Link(_) if relative.starts_with('/') => Ok(base_url.join(relative)?),
            Self::Link(_) => Err(ResolveError::RelativeToPage),
        }
    }
}

/// Rendered text does not give an absolute URL.
#[derive(Debug, thiserror::Error)]
pub(super) enum ResolveError {
    #[error(transparent)]
    Syntax(#[from] url::ParseError),
    #[error("it is relative to a page, which is not known here")]
    RelativeToPage,
}
