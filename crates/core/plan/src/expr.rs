//! The expression tree that the parser produces and the engine evaluates.

mod binary;
pub mod functions;
mod members;
mod number;
mod value;

use std::sync::Arc;

pub use binary::Binary;
use hyperscale_model::WorkflowIndex;
pub use members::Members;
pub use number::VerbatimNumber;
use serde::{Deserialize, Serialize};
pub use value::{NODES_MAX, TEXT_BYTES_MAX, quote};

use crate::index::{DataIndex, LocalIndex};

/// Deepest nesting of an expression.
pub const EXPR_DEPTH_MAX: usize = 32;

/// A value of the expression language.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Value {
    /// The absence of a value.
    #[default]
    Null,
    /// True or false.
    Bool(bool),
    /// A whole number.
    Int(i64),
    /// Any other number.
    Float(f64),
    /// Text.
    Text(Arc<str>),
    /// A list.
    List(Arc<Vec<Value>>),
    /// A number that keeps its text. The order matters to `untagged`: it must be tried after lists,
    /// which would deserialize as it, and before maps, which would capture it.
    Written(VerbatimNumber),
    /// Bytes. Like `Written`, this variant must come after lists and before maps.
    Binary(Binary),
    /// Named values.
    Map(Arc<Members>),
}

/// A compiled expression: names are resolved, types were checked as far as they are known.
/// Durations are numbers of seconds, sizes numbers of bytes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Expr {
    /// A constant.
    Literal(Value),
    /// A variable.
    Var(Var),
    /// A field of a map.
    Member(Box<Expr>, String),
    /// An element of a list or a map.
    Index(Box<Expr>, Box<Expr>),
    /// A prefix operation.
    Unary(UnaryOp, Box<Expr>),
    /// An infix operation.
    Binary(BinaryOp, Box<Expr>, Box<Expr>),
    /// `a ? b : c`.
    Conditional(Box<Expr>, Box<Expr>, Box<Expr>),
    /// A function or method; a method's receiver comes first.
    Call(Function, Vec<Expr>),
    /// A list.
    List(Vec<Expr>),
    /// A map.
    Map(Vec<(String, Expr)>),
    /// `x in low..high`, both ends included.
    InRange(Box<Expr>, Box<Expr>, Box<Expr>),
}

/// A resolved variable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Var {
    /// A secret, by its index in the plan's list.
    Secret(u16),
    /// The number of the VU, from 1 over the whole job.
    VuId,
    /// The number of the VU's iteration, from 0.
    VuIteration,
    /// The job's ID.
    RunId,
    /// The datacenter's name.
    Datacenter,
    /// Milliseconds since the Unix epoch.
    Now,
    /// Milliseconds since the workflow started, without the time for which the job was paused.
    WorkflowTime,
    /// The row that the iteration has drawn from a data source.
    Row(DataIndex),
    /// A capture or a `set` variable of the VU.
    Local(LocalIndex),
    /// A value that another workflow has published.
    Published(WorkflowIndex, String),
    /// The response's status. This and the following are available only in checks and captures.
    Status,
    /// The response's latency in seconds.
    Latency,
    /// The response's time to the first byte in seconds.
    FirstByte,
    /// The response's body in bytes.
    Size,
    /// The response's body as text.
    Body,
    /// The response's URL, after redirects.
    Url,
}

/// A prefix operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UnaryOp {
    /// `!`
    Not,
    /// `-`
    Negate,
}

/// An infix operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BinaryOp {
    /// `||`
    Or,
    /// `&&`
    And,
    /// `==`
    Equal,
    /// `!=`
    NotEqual,
    /// `<`
    Less,
    /// `<=`
    LessEqual,
    /// `>`
    Greater,
    /// `>=`
    GreaterEqual,
    /// `in`
    In,
    /// `+`
    Add,
    /// `-`
    Subtract,
    /// `*`
    Multiply,
    /// `/`
    Divide,
    /// `%`
    Remainder,
}

/// Functions and methods.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Function {
    /// `uuid()`: a random `UUIDv4`.
    Uuid,
    /// `random_int(a, b)`, both ends included.
    RandomInt,
    /// `random_string(n)`: letters and digits.
    RandomString,
    /// `pick(list)`.
    Pick,
    /// `base64(text)`.
    Base64,
    /// `hash("sha256", text)` in hexadecimal digits.
    Hash,
    /// `hmac("sha256", key, text)` in hexadecimal digits.
    Hmac,
    /// `url_encode(text)`.
    UrlEncode,
    /// `json_encode(value)`.
    JsonEncode,
    /// `time_format(millis, "%Y-%m-%d")`.
    TimeFormat,
    /// `header("name")` of the response; null if absent.
    Header,
    /// `json("$.path")` of the response's body; null if nothing matches.
    Json,
    /// `css("h1")`: the first match in the response's page; null if there is none.
    Css,
    /// `css_all("li")`: all matches.
    CssAll,
    /// `xpath("//id")`: the first match in the response's XML or HTML; null if there is none.
    Xpath,
    /// `xpath_all("//id")`: all matches.
    XpathAll,
    /// `html_decode(text)`.
    HtmlDecode,
    /// `html_encode(text)`.
    HtmlEncode,
    /// `base64_decode(text)`.
    Base64Decode,
    /// `url_decode(text)`.
    UrlDecode,
    /// `jwt_decode(token)`: its claims.
    JwtDecode,
    /// `cookie("name")` of the VU; null if it has none.
    Cookie,
    /// `fake("email")`.
    Fake,
    /// `text.split(separator)`.
    Split,
    /// `text.replace(old, new)`.
    Replace,
    /// `x.size()` or `size(x)`.
    Size,
    /// `text.contains(text)`.
    Contains,
    /// `text.startsWith(text)`.
    StartsWith,
    /// `text.endsWith(text)`.
    EndsWith,
    /// `text.matches(regex)`.
    Matches,
    /// `text.lower()`.
    Lower,
    /// `text.upper()`.
    Upper,
    /// `int(x)`.
    Int,
    /// `double(x)`.
    Double,
    /// `string(x)`.
    Text,
    /// `json_decode(text)`.
    JsonDecode,
    /// `bytes(text)`.
    Bytes,
    /// `hash_bytes("sha256", text)`.
    HashBytes,
    /// `hmac_bytes("sha256", key, text)`.
    HmacBytes,
    /// `base64_bytes(text)`.
    Base64Bytes,
    /// `hex_bytes(text)`.
    HexBytes,
    /// `base64url(bytes)`.
    Base64Url,
    /// `hex(bytes)`.
    Hex,
    /// `gzip(text)`.
    Gzip,
    /// `min(a, b)`.
    Min,
    /// `max(a, b)`.
    Max,
    /// `round(x, digits)`.
    Round,
    /// `text.trim()`.
    Trim,
    /// `text.slice(from, to)`.
    Slice,
    /// `list.join(",")`.
    Join,
    /// `list.find("id", 7)`.
    Find,
    /// `each(list)`: marks a list whose elements each repeat a name.
    Each,
    /// `stamp()`: the sender and the time, for the metrics of deliveries.
    Stamp,
    /// `graphql_error()` of the response; null if it has none.
    GraphqlError,
    /// `sequence("name")`: a number that no other call in the workflow gets.
    Sequence,
    /// `row(source, n)`.
    Row,
    /// `rows(source)`: their number.
    Rows,
    /// `json_has("$.path", value)`.
    JsonHas,
    /// `json_matches("$.path", regex)`.
    JsonMatches,
    /// `text.groups(regex)`: all matches, each as a list of its groups.
    Groups,
    /// `text.replace_matches(regex, new)`.
    ReplaceMatches,
    /// `headers()`: the status line and the headers of the response.
    Headers,
    /// `time_add(created, 7d)`.
    TimeAdd,
    /// `time_millis(created)`.
    TimeMillis,
    /// `time_parse("31.12.2030", "%d.%m.%Y")`.
    TimeParse,
    /// `merge(doc, changes)`.
    Merge,
    /// `set_at(doc, ["items", 0, "count"], 2)`.
    SetAt,
    /// `doc.without("id")`.
    Without,
    /// `escape(users.name, "xml")`.
    Escape,
    /// `random_string(n, alphabet)`.
    RandomStringFrom,
    /// `shuffle(list)`.
    Shuffle,
    /// `pad_left(value, width, character)`.
    PadLeft,
    /// `redirected()`.
    Redirected,
}

/// Text with placeholders.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Template(pub Vec<Piece>);

/// A piece of a template.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Piece {
    /// Literal text.
    Text(String),
    /// A placeholder.
    Placeholder(Expr),
}

impl Template {
    /// A template without placeholders.
    #[must_use]
    pub fn literal(text: &str) -> Self {
        if text.is_empty() { Self(Vec::new()) } else { Self(vec![Piece::Text(text.to_owned())]) }
    }

    /// The expressions in its placeholders.
    pub fn placeholders(&self) -> impl Iterator<Item = &Expr> {
        self.0.iter().filter_map(|piece| match piece {
            Piece::Text(_) => None,
            Piece::Placeholder(expr) => Some(expr),
        })
    }

    /// The list, if the template is only `${each(list)}`.
    #[must_use]
    pub fn as_each(&self) -> Option<&Expr> {
        match self.0.as_slice() {
            [Piece::Placeholder(Expr::Call(Function::Each, list))] => list.first(),
            _ => None,
        }
    }

    /// An expression whose value is the rendered text.
    #[must_use]
    pub fn to_expr(&self) -> Expr {
        // A balanced tree stays within the depth of expressions.
        fn joined(pieces: &[Piece]) -> Expr {
            match pieces {
                [] => Expr::Literal(Value::text("")),
                [Piece::Text(text)] => Expr::Literal(Value::text(text)),
                [Piece::Placeholder(expr)] => Expr::Call(Function::Text, vec![expr.clone()]),
                _ => {
                    let (left, right) = pieces.split_at(pieces.len() / 2);
                    Expr::Binary(BinaryOp::Add, joined(left).into(), joined(right).into())
                }
            }
        }
        joined(&self.0)
    }

    /// The text, if there is no placeholder.
    #[must_use]
    pub fn as_literal(&self) -> Option<&str> {
        match self.0.as_slice() {
            [] => Some(""),
            [Piece::Text(text)] => Some(text),
            _ => None,
        }
    }
}

impl Expr {
    /// Whether it is nested at most `allowed` levels deep. Never recurses beyond that depth.
    #[must_use]
    pub fn is_shallow(&self, allowed: usize) -> bool {
        let Some(allowed) = allowed.checked_sub(1) else { return false };
        self.children().iter().all(|child| child.is_shallow(allowed))
    }

    /// Its direct subexpressions.
    #[must_use]
    pub fn children(&self) -> Vec<&Self> {
        match self {
            Self::Literal(_) | Self::Var(_) => Vec::new(),
            Self::Member(of, _) | Self::Unary(_, of) => vec![of],
            Self::Index(a, b) | Self::Binary(_, a, b) => vec![a, b],
            Self::Conditional(a, b, c) | Self::InRange(a, b, c) => vec![a, b, c],
            Self::Call(_, items) | Self::List(items) => items.iter().collect(),
            Self::Map(entries) => entries.iter().map(|(_, value)| value).collect(),
        }
    }
}
