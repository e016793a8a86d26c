//! The description of an HTTP step, with its placeholders not yet filled in.

mod keys;
mod syntax;

use std::collections::BTreeMap;
use std::rc::Rc;

use hyperscale_model::BlobHash;
use hyperscale_plan::expr::Template;
use hyperscale_plan::{JsonTemplate, StepIndex};
use hyperscale_protocol::sse::EventLimit;

use crate::credential_scope::PrivateParts;
pub use crate::http::call::keys::HttpCallError;
pub use crate::http::call::syntax::{is_close, is_connection_header, is_header_name, is_method};
use crate::http::options::RequestOptions;
use crate::url_template::BaseUrl;

/// The name of the protocol in plans.
pub(crate) const NAME: &str = "http";

/// Maximum number of redirects that a step can follow.
pub const REDIRECTS_MAX: u32 = 100;

/// An HTTP request.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct HttpCall {
    /// The method.
    pub method: String,
    /// Replaces the method, if that has placeholders.
    pub method_from: Option<Template>,
    /// The URL: absolute, or relative to `base`.
    pub url: Template,
    /// The test's target, if the URL begins with a placeholder.
    pub base: Option<BaseUrl>,
    /// Headers, those of `defaults` included.
    pub headers: Vec<(String, Template)>,
    /// Query parameters; encoded when they are sent.
    pub query: Vec<(String, Template)>,
    /// The body.
    pub body: Body,
    /// Credentials.
    pub auth: Option<Auth>,
    /// The parts that not every origin may get, if there are any.
    pub private: Option<Rc<PrivateParts>>,
    /// Maximum number of redirects.
    pub redirects: u32,
    /// Set if the response is a stream of server-sent events.
    pub events: Option<EventLimit>,
    /// Set if method and URL come from the last page.
    pub page: Option<FromPage>,
    /// Options that are rarely set.
    pub options: RequestOptions,
}

/// A request's body.
#[derive(Debug, Clone, PartialEq, Default)]
pub enum Body {
    /// No body.
    #[default]
    Empty,
    /// JSON; the template renders to its text.
    Json(JsonTemplate),
    /// URL-encoded fields.
    Form(Vec<(String, Template)>),
    /// A form with files.
    Multipart(Vec<Part>),
    /// Text, sent unchanged.
    Text(Template),
    /// Raw bytes, base64 in the test file.
    Bytes(bytes::Bytes),
    /// Raw bytes, whose base64 has placeholders.
    Base64(Template),
    /// A file attached to the plan.
    File(BlobHash),
    /// One of several files.
    ChosenFile(FileChoice),
}

/// A file that is chosen while the test runs.
#[derive(Debug, Clone, PartialEq)]
pub struct FileChoice {
    /// Renders to one of the paths.
    pub path: Template,
    /// The attached files by their paths.
    pub files: BTreeMap<String, BlobHash>,
}

/// A part of a multipart body.
#[derive(Debug, Clone, PartialEq)]
pub struct Part {
    /// The field's name.
    pub name: String,
    /// The name of the uploaded file, if it is one.
    pub file_name: Option<Template>,
    /// Its `content-type`.
    pub content_type: Option<Template>,
    /// The body of the part.
    pub content: PartContent,
}

/// The content of a part.
#[derive(Debug, Clone, PartialEq)]
pub enum PartContent {
    /// Text.
    Text(Template),
    /// A file attached to the plan.
    File(BlobHash),
    /// One of several files. Its name is the default of the part's file name.
    ChosenFile(FileChoice),
}

/// Credentials of a request.
#[derive(Debug, Clone, PartialEq)]
pub enum Auth {
    /// RFC 7617.
    Basic {
        /// The user.
        user: Template,
        /// The password.
        password: Template,
    },
    /// RFC 6750.
    Bearer(Template),
    /// RFC 7616, in the variant that the server wants.
    Digest {
        /// The user.
        user: Template,
        /// The password.
        password: Template,
    },
    /// Windows authentication (MS-NLMP).
    Ntlm {
        /// The user, with an optional domain.
        user: Template,
        /// The password.
        password: Template,
    },
    /// RFC 6749.
    OAuth2(Box<OAuth2>),
    /// AWS Signature Version 4, with the keys of a test file.
    Aws(Vec<(String, Template)>),
}

/// The source of a request's access token.
#[derive(Debug, Clone, PartialEq)]
pub struct OAuth2 {
    /// The step under which token requests are counted.
    pub step: StepIndex,
    /// Whether VUs with the same credentials use one token.
    pub is_shared: bool,
    /// The request for a token.
    pub grant: HttpCall,
}

/// The part of the last page that a step requests instead of a URL.
#[derive(Debug, Clone, PartialEq)]
pub enum FromPage {
    /// A form. The body of the step fills it in.
    Form(Submit),
    /// The page's resources on its origin and on these hosts. An entry `!PATTERN` excludes URLs.
    Resources(Vec<String>),
}

/// A form to submit.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Submit {
    /// Selector of the form, or of one of its buttons.
    pub css: String,
    /// Fields that are not sent.
    pub cleared: Vec<String>,
    /// Fields that the form lacks, such as those that a script would add.
    pub added: Vec<(String, Template)>,
}

#[cfg(test)]
mod tests;
