//! HTTP: version 1.1 here, version 2 over `http2.rs`.

mod cache;
mod call;
mod connection;
mod cookie;
mod digest;
mod events;
mod feed;
mod head;
mod jar;
mod lanes;
mod multipart;
mod oauth;
mod page;
mod pool;
mod redirect;
mod request;
mod resend;
mod session;
mod settings;
mod timing;
mod traceparent;
mod upload;

pub use cache::Cache;
pub use call::{
    Auth, Body, EventLimit, HttpCall, Part, PartContent, REDIRECTS_MAX, is_connection_header,
    is_header_name, is_method,
};
pub use connection::{Connection, Response};
pub(crate) use events::{
    CONTENT_TYPE as EVENT_STREAM, Events, Listener, as_json as events_as_json,
};
pub use events::{METRICS, pointer_of};
pub use feed::{Feed, FeedPart};
pub(crate) use head::{has_word, values};
pub use jar::Jar;
pub(crate) use jar::Site;
pub use oauth::{OAuth2, Token};
pub use page::{OfPage, Page, PageCall, Submit};
pub use redirect::Redirect;
pub(crate) use request::origin_of;
pub use request::{Address, PlainRequest, PreparedRequest};
pub(crate) use resend::Resend;
pub(crate) use session::{Http, Session, outcome_of};
pub use settings::{Connections, Cookies, HttpSettings, HttpVersion, POOL_MAX};
pub use timing::server_times;
pub use traceparent::{check_trace_link, sampled};
pub use upload::Tail;

/// The name of the protocol in plans.
const NAME: &str = "http";
