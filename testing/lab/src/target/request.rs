//! What a request says about itself.

use crate::log::Entry;

/// The parts of a request that the target looks at.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Request {
    pub(crate) path: String,
    pub(crate) vu: String,
    pub(crate) iteration: Option<u64>,
    pub(crate) worker_index: Option<(u32, u32)>,
    /// Whether it asks for a token with a refresh token.
    pub(crate) is_refresh: bool,
}

impl Request {
    /// Reads a URL without its origin, and a form. The lab's tests send nothing that needs escapes.
    pub(crate) fn parse(url: &str, form: &str) -> Self {
        let (path, query) = url.split_once('?').unwrap_or((url, ""));
        let field = |name: &str| {
            let mut fields = query.split('&').chain(form.split('&'));
            fields.find_map(|field| field.strip_prefix(name)?.strip_prefix('='))
        };
        let number = |name| field(name)?.parse::<u32>().ok();

        Self {
            path: path.trim_matches('/').to_owned(),
            vu: field("vu").or(field("client_id")).unwrap_or_default().to_owned(),
            iteration: number("iteration").map(u64::from),
            worker_index: number("worker_index").zip(number("worker_count")),
            is_refresh: field("grant_type") == Some("refresh_token"),
        }
    }

    /// The part of a log entry that comes from the request.
    pub(crate) fn entry(&self) -> Entry {
        Entry {
            path: self.path.clone(),
            vu: self.vu.clone(),
            iteration: self.iteration,
            worker_index: self.worker_index,
            ..Entry::default()
        }
    }
}
