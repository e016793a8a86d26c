//! Builds an entry from named fields, which JSON and W3C logs have.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::client::{Client, parse_ip};
use super::entry::{Entry, LineError, LoggedRequest, host_name};
use super::time::Timestamp;

/// The meaning of a field.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Field {
    Time,
    Date,
    Method,
    /// A request line, a URL, or a path with its query.
    Url,
    /// A path whose query can be in another field.
    Path,
    Query,
    Status,
    Address,
    User,
    Agent,
    Host,
    /// A field that only CloudFront writes.
    CloudFront,
}

/// The names that servers and collectors use for each field, in the order of preference. Case and
/// punctuation do not matter, so `request.method` also stands for `RequestMethod`.
const NAMES: [(Field, &str); 12] = [
    (
        Field::Time,
        "start_time StartUTC StartLocal EdgeStartTimestamp request_creation_time msec \
         timestamp(ms) requestTimeEpoch time_iso8601 time_local ts time timestamp datetime",
    ),
    (Field::Date, "date"),
    (
        Field::Method,
        "request.method http.request.method httpRequest.requestMethod ClientRequestMethod \
         cs-method http.method req.method method verb",
    ),
    (
        Field::Url,
        "request request_line request.uri url.original url.full httpRequest.requestUrl \
         ClientRequestURI cs-uri x-envoy-origin-path request.url req.url http.url http.target",
    ),
    (Field::Path, "cs-uri-stem url.path request.path ClientRequestPath http.path url uri path"),
    (Field::Query, "cs-uri-query url.query request.query query_string args query"),
    (
        Field::Status,
        "DownstreamStatus EdgeResponseStatus http.response.status_code httpRequest.status \
         sc-status elb_status_code response.code response.status response.status_code \
         res.statusCode http.status_code http.status status_code status response code",
    ),
    (
        Field::Address,
        "client.ip request.client_ip request.remote_ip request.remote_addr remote_addr remote_ip \
         ClientHost ClientAddr httpRequest.remoteIp c-ip source.ip source.address client.address \
         req.remoteAddress remote_address remote_host remote client ip x_forwarded_for \
         http_x_forwarded_for downstream_remote_address",
    ),
    (Field::User, "remote_user cs-username ClientUsername user.name user_id user"),
    (
        Field::Agent,
        "http_user_agent user_agent user_agent.original request.headers.User-Agent \
         request_User-Agent httpRequest.userAgent ClientRequestUserAgent cs(User-Agent) \
         req.headers.user-agent agent ua",
    ),
    (
        Field::Host,
        "x-host-header cs-host request.host ClientRequestHost url.domain authority http_host \
         vhost host",
    ),
    (Field::CloudFront, "x-edge-location x-edge-request-id x-edge-result-type"),
];

static KNOWN_NAMES: LazyLock<BTreeMap<String, KnownName>> = LazyLock::new(|| {
    let mut known = BTreeMap::new();
    for (field, names) in NAMES {
        for (rank, name) in names.split_whitespace().enumerate() {
            known.insert(normalized(name), KnownName { field, rank });
        }
    }
    known
});

/// A name in [`NAMES`].
#[derive(Clone, Copy)]
pub(super) struct KnownName {
    field: Field,
    /// The position among the names of the field. The lowest is preferred.
    rank: usize,
}

impl KnownName {
    pub(super) fn find(name: &str) -> Option<Self> {
        KNOWN_NAMES.get(&normalized(name)).copied()
    }
}

/// The known fields of one line.
#[derive(Default)]
pub(super) struct Fields {
    values: BTreeMap<FieldKey, String>,
}

/// Sorts the values of each field by preference.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct FieldKey {
    field: Field,
    /// The innermost value comes first, because it is the server's and not a collector's.
    wrappers: Reverse<usize>,
    rank: usize,
}

impl Fields {
    /// `wrappers` is the number of collectors' objects around the field.
    pub(super) fn insert(&mut self, name: KnownName, wrappers: usize, value: &str) {
        if !matches!(value, "" | "-") {
            let key = FieldKey { field: name.field, wrappers: Reverse(wrappers), rank: name.rank };
            self.values.insert(key, value.to_owned());
        }
    }

    /// Returns `None` if the fields do not describe a request.
    pub(super) fn entry(&self) -> Option<Result<Entry, LineError>> {
        let request_line = self.all(Field::Url).find_map(LoggedRequest::parse);
        let has_status = self.status().is_some();

        let request = match (request_line, self.first(Field::Method), self.target()) {
            (Some(request), ..) => Ok(request),
            (None, Some(method), Some(target)) => Ok(LoggedRequest::new(method, &target)),
            (None, Some(_), None) if has_status => Err(LineError::NoPathField),
            (None, None, Some(_)) if has_status => Err(LineError::NoMethodField),
            _ => return None,
        };
        Some(request.and_then(|request| self.entry_of(request.without_origin())))
    }

    fn entry_of(&self, mut request: LoggedRequest) -> Result<Entry, LineError> {
        let time = self.time().ok_or(LineError::NoTimeField)?;
        if self.first(Field::CloudFront).is_some() {
            // CloudFront encodes the percent signs of a URL once more.
            request.target = request.target.replace("%25", "%");
        }

        let mut host = self.first(Field::Host);
        // Fluent Bit's parser for Apache calls the client `host`.
        let address =
            self.first(Field::Address).or_else(|| host.take_if(|host| parse_ip(host).is_some()));
        request.host = request.host.or_else(|| host.and_then(host_name));
        let client = Client::new(
            address.unwrap_or_default(),
            self.first(Field::User).unwrap_or_default(),
            self.first(Field::Agent).unwrap_or_default(),
        );

        // Some applications log a request twice: at its start, and again with its status.
        let status = self.status();
        let format = if status.is_some() { "JSON or W3C" } else { "JSON or W3C without a status" };
        Ok(Entry { format, time, client, request, status })
    }

    fn target(&self) -> Option<String> {
        let is_target = |value: &&str| value.starts_with('/') || value.contains("://");
        if let Some(url) = self.all(Field::Url).find(is_target) {
            return Some(url.to_owned());
        }

        let path = self.all(Field::Path).find(is_target)?;
        match self.first(Field::Query) {
            Some(query) if !path.contains('?') => {
                Some(format!("{path}?{}", query.trim_start_matches('?')))
            }
            _ => Some(path.to_owned()),
        }
    }

    fn time(&self) -> Option<Timestamp> {
        let date = self.first(Field::Date);
        let times = self.all(Field::Time).chain(date).filter_map(|value| {
            Timestamp::parse(value)
                .or_else(|| Timestamp::parse_number(value))
                .or_else(|| Timestamp::parse(&format!("{} {value}", date?)))
        });

        // A field named `time` can also hold a duration, so the first real date is preferred.
        times.min_by_key(|time| !time.is_date())
    }

    fn status(&self) -> Option<u16> {
        self.all(Field::Status).find_map(|value| value.parse().ok())
    }

    fn first(&self, field: Field) -> Option<&str> {
        self.all(field).next()
    }

    fn all(&self, wanted: Field) -> impl Iterator<Item = &str> {
        let matching = self.values.iter().filter(move |(key, _)| key.field == wanted);
        matching.map(|(_, value)| value.as_str())
    }
}

fn normalized(name: &str) -> String {
    name.chars().filter(char::is_ascii_alphanumeric).map(|c| c.to_ascii_lowercase()).collect()
}
