//! The table of function signatures, used for type checking and documentation.

#![expect(missing_docs, reason = "the names say it")]

use super::Function;

/// The static type of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ty {
    /// Unknown until the test runs.
    Any,
    Null,
    Bool,
    Int,
    /// A number, whole or not.
    Float,
    /// Seconds.
    Duration,
    /// Bytes.
    Bytes,
    Text,
    /// Bytes as a value, not as a size.
    Binary,
    List,
    Map,
    /// A list, a map or text.
    Sized,
}

impl Ty {
    /// Describes the type for error messages.
    pub const fn description(self) -> &'static str {
        match self {
            Self::Any => "any value",
            Self::Null => "nothing",
            Self::Bool => "true or false",
            Self::Int => "an integer",
            Self::Float => "a number",
            Self::Duration => "a duration",
            Self::Bytes => "a size",
            Self::Text => "a string",
            Self::Binary => "bytes",
            Self::List => "a list",
            Self::Map => "a map",
            Self::Sized => "a string, a list or a map",
        }
    }

    /// Whether a value of this type is accepted where `wanted` is expected.
    pub fn fits(self, wanted: Self) -> bool {
        matches!(self, Self::Any)
            || matches!(wanted, Self::Any)
            || self == wanted
            || matches!((self, wanted), (Self::Int, Self::Float))
            || matches!(
                (self, wanted),
                (Self::Text | Self::Binary | Self::List | Self::Map, Self::Sized)
            )
    }

    pub const fn is_number(self) -> bool {
        matches!(self, Self::Any | Self::Int | Self::Float)
    }
}

/// The call syntax of a function.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// `name(x)`.
    Global,
    /// `x.name()`.
    Method,
    /// Both.
    Either,
}

/// The signature and documentation of a function.
#[derive(Debug)]
pub struct Signature {
    pub name: &'static str,
    pub function: Function,
    pub form: Form,
    /// Includes the receiver of a method.
    pub params: &'static [Ty],
    pub returns: Ty,
    /// Whether it reads the response.
    pub needs_response: bool,
    /// Whether a call with constant arguments is evaluated at compile time.
    pub is_pure: bool,
    pub example: &'static str,
    pub doc: &'static str,
}

const BASE: Signature = Signature {
    name: "",
    function: Function::Uuid,
    form: Form::Global,
    params: &[],
    returns: Ty::Text,
    needs_response: false,
    is_pure: true,
    example: "",
    doc: "",
};

/// All functions, in the order of the reference.
pub static SIGNATURES: [Signature; 73] = [
    Signature {
        name: "uuid",
        function: Function::Uuid,
        is_pure: false,
        example: "uuid()",
        doc: "Returns a random UUID (version 4).",
        ..BASE
    },
    Signature {
        name: "random_int",
        function: Function::RandomInt,
        params: &[Ty::Int, Ty::Int],
        returns: Ty::Int,
        is_pure: false,
        example: "random_int(1, 6)",
        doc: "Returns a random integer in a range that includes both ends.",
        ..BASE
    },
    Signature {
        name: "random_string",
        function: Function::RandomString,
        params: &[Ty::Int],
        is_pure: false,
        example: "random_string(8)",
        doc: "Returns this number of random letters and digits, up to 65,536.",
        ..BASE
    },
    Signature {
        name: "random_string",
        function: Function::RandomStringFrom,
        params: &[Ty::Int, Ty::Text],
        is_pure: false,
        example: "random_string(6, \"0123456789abcdef\")",
        doc: "With a second argument, returns random characters from that alphabet.",
        ..BASE
    },
    Signature {
        name: "pick",
        function: Function::Pick,
        params: &[Ty::List],
        returns: Ty::Any,
        is_pure: false,
        example: "pick([\"red\", \"blue\"])",
        doc: "Returns a random element of a list.",
        ..BASE
    },
    Signature {
        name: "fake",
        function: Function::Fake,
        params: &[Ty::Text],
        is_pure: false,
        example: "fake(\"email\")",
        doc: "Returns made-up English data of one of these kinds: `name`, `first_name`, `last_name`, `username`, `email`, `phone`, `company`, `address`, `street`, `city`, `zip`, `country`, `word`, or `sentence`. The email addresses and phone numbers are not in real use.",
        ..BASE
    },
    Signature {
        name: "base64",
        function: Function::Base64,
        params: &[Ty::Any],
        example: "base64(\"user:pass\")",
        doc: "Encodes a string or bytes as base64.",
        ..BASE
    },
    Signature {
        name: "base64url",
        function: Function::Base64Url,
        params: &[Ty::Any],
        example: "base64url(\"a?b\")",
        doc: "Encodes a string or bytes as base64url without padding, as in a JWT.",
        ..BASE
    },
    Signature {
        name: "hex",
        function: Function::Hex,
        params: &[Ty::Any],
        example: "hex(\"ab\")",
        doc: "Encodes a string or bytes as hexadecimal digits.",
        ..BASE
    },
    Signature {
        name: "base64_decode",
        function: Function::Base64Decode,
        params: &[Ty::Any],
        example: "base64_decode(\"dXNlcg==\")",
        doc: "Decodes base64 or base64url to a string. Padding is optional.",
        ..BASE
    },
    Signature {
        name: "jwt_decode",
        function: Function::JwtDecode,
        params: &[Ty::Any],
        returns: Ty::Any,
        example: "jwt_decode(token).sub",
        doc: "Returns the claims of a JSON Web Token as a map. The signature is not verified.",
        ..BASE
    },
    Signature {
        name: "hash",
        function: Function::Hash,
        params: &[Ty::Text, Ty::Any],
        example: "hash(\"sha256\", body)",
        doc: "Returns a hash as hexadecimal digits. The algorithm is `md5`, `sha1`, `sha256`, `sha384`, or `sha512`.",
        ..BASE
    },
    Signature {
        name: "hmac",
        function: Function::Hmac,
        params: &[Ty::Text, Ty::Any, Ty::Any],
        example: "hmac(\"sha256\", secrets.KEY, text)",
        doc: "Returns an HMAC as hexadecimal digits. It supports the same algorithms as `hash`.",
        ..BASE
    },
    Signature {
        name: "hash_bytes",
        function: Function::HashBytes,
        params: &[Ty::Text, Ty::Any],
        returns: Ty::Binary,
        example: "hash_bytes(\"sha256\", body)",
        doc: "Works like `hash`, but returns bytes.",
        ..BASE
    },
    Signature {
        name: "hmac_bytes",
        function: Function::HmacBytes,
        params: &[Ty::Text, Ty::Any, Ty::Any],
        returns: Ty::Binary,
        example: "hmac_bytes(\"sha256\", secrets.KEY, text)",
        doc: "Works like `hmac`, but returns bytes. You can encode the bytes with `base64`, or use them as the key of another HMAC.",
        ..BASE
    },
    Signature {
        name: "bytes",
        function: Function::Bytes,
        params: &[Ty::Any],
        returns: Ty::Binary,
        example: "bytes(\"abc\")",
        doc: "Returns the UTF-8 bytes of a string.",
        ..BASE
    },
    Signature {
        name: "base64_bytes",
        function: Function::Base64Bytes,
        params: &[Ty::Any],
        returns: Ty::Binary,
        example: "base64_bytes(\"AP8=\")",
        doc: "Decodes base64 or base64url to bytes.",
        ..BASE
    },
    Signature {
        name: "hex_bytes",
        function: Function::HexBytes,
        params: &[Ty::Any],
        returns: Ty::Binary,
        example: "hex_bytes(\"00ff\")",
        doc: "Decodes hexadecimal digits to bytes.",
        ..BASE
    },
    Signature {
        name: "gzip",
        function: Function::Gzip,
        params: &[Ty::Any],
        returns: Ty::Binary,
        example: "gzip(\"text\")",
        doc: "Compresses a string or bytes with gzip.",
        ..BASE
    },
    Signature {
        name: "url_encode",
        function: Function::UrlEncode,
        params: &[Ty::Any],
        example: "url_encode(\"a b\")",
        doc: "Encodes a string for use in a URL.",
        ..BASE
    },
    Signature {
        name: "url_decode",
        function: Function::UrlDecode,
        params: &[Ty::Any],
        example: "url_decode(\"a%20b\")",
        doc: "Decodes the `%XX` sequences in a string. A `+` is left unchanged.",
        ..BASE
    },
    Signature {
        name: "json_encode",
        function: Function::JsonEncode,
        params: &[Ty::Any],
        example: "json_encode(users)",
        doc: "Encodes a value as a JSON string.",
        ..BASE
    },
    Signature {
        name: "json_decode",
        function: Function::JsonDecode,
        params: &[Ty::Any],
        returns: Ty::Any,
        example: "json_decode(text).id",
        doc: "Parses a JSON string, and returns its value.",
        ..BASE
    },
    Signature {
        name: "each",
        function: Function::Each,
        params: &[Ty::List],
        returns: Ty::List,
        is_pure: false,
        example: "each(ids)",
        doc: "Repeats a `query` parameter or a `form` field for each element of a list. The call must be the entire value of the parameter or field.",
        ..BASE
    },
    Signature {
        name: "html_encode",
        function: Function::HtmlEncode,
        params: &[Ty::Any],
        example: "html_encode(users.name)",
        doc: "Escapes a string for HTML and XML.",
        ..BASE
    },
    Signature {
        name: "html_decode",
        function: Function::HtmlDecode,
        params: &[Ty::Any],
        example: "html_decode(\"a=1&amp;b=2\")",
        doc: "Decodes the HTML entities in a string.",
        ..BASE
    },
    Signature {
        name: "time_format",
        function: Function::TimeFormat,
        params: &[Ty::Int, Ty::Text],
        example: "time_format(now, \"%Y-%m-%dT%H:%M:%SZ\")",
        doc: "Formats a date, or a time in milliseconds, in UTC. The directives are %Y, %m, %d, %H, %M, %S, %L (milliseconds), %s, %j, %a, %b, %F, and %T.",
        ..BASE
    },
    Signature {
        name: "sequence",
        function: Function::Sequence,
        params: &[Ty::Text],
        returns: Ty::Int,
        is_pure: false,
        example: "sequence(\"orders\")",
        doc: "Returns the next number of a counter that starts at 0. The VUs of a workflow share the counter, and no number is returned twice. With several workers, the numbers can have gaps, which are large after a worker is lost.",
        ..BASE
    },
    Signature {
        name: "row",
        function: Function::Row,
        params: &[Ty::Any, Ty::Int],
        returns: Ty::Any,
        is_pure: false,
        example: "row(users, 3).name",
        doc: "Returns the row of a data source at a position, counting from 0. Positions after the last row wrap around.",
        ..BASE
    },
    Signature {
        name: "rows",
        function: Function::Rows,
        params: &[Ty::Any],
        returns: Ty::Int,
        is_pure: false,
        example: "rows(users)",
        doc: "Returns the number of rows in a data source.",
        ..BASE
    },
    Signature {
        name: "stamp",
        function: Function::Stamp,
        is_pure: false,
        example: "stamp()",
        doc: "Returns a marker that contains the VU and the current time. When another VU receives the marker over WebSocket or Socket.IO, that VU records the delivery time.",
        ..BASE
    },
    Signature {
        name: "cookie",
        function: Function::Cookie,
        params: &[Ty::Text],
        returns: Ty::Any,
        is_pure: false,
        example: "cookie(\"csrftoken\")",
        doc: "Returns the value of one of the VU's cookies, or `null`. If several cookies have this name, the cookie with the longest path is used.",
        ..BASE
    },
    Signature {
        name: "header",
        function: Function::Header,
        params: &[Ty::Text],
        returns: Ty::Any,
        needs_response: true,
        is_pure: false,
        example: "header(\"content-type\")",
        doc: "Returns a response header, or `null` if the header is missing. The values of a repeated header are joined with `, `.",
        ..BASE
    },
    Signature {
        name: "headers",
        function: Function::Headers,
        params: &[],
        returns: Ty::Text,
        needs_response: true,
        is_pure: false,
        example: "headers().contains(\"Set-Cookie: sid=\")",
        doc: "Returns the status line and all response headers as a string, with one header on each line.",
        ..BASE
    },
    Signature {
        name: "json",
        function: Function::Json,
        params: &[Ty::Text],
        returns: Ty::Any,
        needs_response: true,
        is_pure: false,
        example: "json(\"$.items[0].id\")",
        doc: "Returns the value at a JSONPath (RFC 9535) in the response body, or `null`. If the path can match several values, the result is a list.",
        ..BASE
    },
    Signature {
        name: "json_has",
        function: Function::JsonHas,
        params: &[Ty::Text, Ty::Any],
        returns: Ty::Bool,
        needs_response: true,
        is_pure: false,
        example: "json_has(\"$.tags\", \"new\")",
        doc: "Returns true if the JSONPath finds this value, or finds a list that contains this value.",
        ..BASE
    },
    Signature {
        name: "json_matches",
        function: Function::JsonMatches,
        params: &[Ty::Text, Ty::Text],
        returns: Ty::Bool,
        needs_response: true,
        is_pure: false,
        example: "json_matches(\"$.items[*].sku\", \"^A-\")",
        doc: "Returns true if a regular expression matches a value that the JSONPath finds, or an element of that value. Values that are not strings are converted to JSON first, so `1.50` becomes `1.5`.",
        ..BASE
    },
    Signature {
        name: "graphql_error",
        function: Function::GraphqlError,
        returns: Ty::Any,
        needs_response: true,
        is_pure: false,
        example: "graphql_error()",
        doc: "Returns the first error in a GraphQL response or in its events, or `null`.",
        ..BASE
    },
    Signature {
        name: "css",
        function: Function::Css,
        params: &[Ty::Text],
        returns: Ty::Any,
        needs_response: true,
        is_pure: false,
        example: "css(\"a.next::attr(href)\")",
        doc: "Returns the first value that a CSS selector finds in the response body, or `null`. Selectors work as they do in [captures](requests.md#captures).",
        ..BASE
    },
    Signature {
        name: "css_all",
        function: Function::CssAll,
        params: &[Ty::Text],
        returns: Ty::List,
        needs_response: true,
        is_pure: false,
        example: "css_all(\"li.item\")",
        doc: "Returns a list of all values that a CSS selector finds.",
        ..BASE
    },
    Signature {
        name: "xpath",
        function: Function::Xpath,
        params: &[Ty::Text],
        returns: Ty::Any,
        needs_response: true,
        is_pure: false,
        example: "xpath(\"//order/@id\")",
        doc: "Returns the first value that an XPath finds in the response body, or `null`.",
        ..BASE
    },
    Signature {
        name: "xpath_all",
        function: Function::XpathAll,
        params: &[Ty::Text],
        returns: Ty::List,
        needs_response: true,
        is_pure: false,
        example: "xpath_all(\"//item/name\")",
        doc: "Returns a list of all values that an XPath finds.",
        ..BASE
    },
    Signature {
        name: "size",
        function: Function::Size,
        form: Form::Either,
        params: &[Ty::Sized],
        returns: Ty::Int,
        example: "json(\"$.items\").size()",
        doc: "Returns the length of a list, a map, a string (in characters), or bytes. The size of `null` is 0.",
        ..BASE
    },
    Signature {
        name: "contains",
        function: Function::Contains,
        form: Form::Method,
        params: &[Ty::Text, Ty::Text],
        returns: Ty::Bool,
        example: "body.contains(\"Welcome\")",
        doc: "Returns true if the string contains the argument.",
        ..BASE
    },
    Signature {
        name: "startsWith",
        function: Function::StartsWith,
        form: Form::Method,
        params: &[Ty::Text, Ty::Text],
        returns: Ty::Bool,
        example: "body.startsWith(\"<html\")",
        doc: "Returns true if the string starts with the argument.",
        ..BASE
    },
    Signature {
        name: "endsWith",
        function: Function::EndsWith,
        form: Form::Method,
        params: &[Ty::Text, Ty::Text],
        returns: Ty::Bool,
        example: "body.endsWith(\"</html>\")",
        doc: "Returns true if the string ends with the argument.",
        ..BASE
    },
    Signature {
        name: "matches",
        function: Function::Matches,
        form: Form::Method,
        params: &[Ty::Text, Ty::Text],
        returns: Ty::Bool,
        example: "body.matches(\"id=[0-9]+\")",
        doc: "Returns true if a regular expression matches any part of the string.",
        // Not folded: the result is cheap, but the compiled pattern would stay in memory.
        is_pure: false,
        ..BASE
    },
    Signature {
        name: "groups",
        function: Function::Groups,
        params: &[Ty::Text, Ty::Text],
        returns: Ty::List,
        form: Form::Method,
        example: "body.groups(\"(a+)=(b+)\")[0][2]",
        doc: "Returns all matches of a regular expression. Each match is a list that contains the matched string, followed by its groups.",
        ..BASE
    },
    Signature {
        name: "replace_matches",
        function: Function::ReplaceMatches,
        params: &[Ty::Text, Ty::Text, Ty::Text],
        returns: Ty::Text,
        form: Form::Method,
        example: "users.name.replace_matches(\" +\", \"-\")",
        doc: "Replaces every match of a regular expression with the second argument.",
        ..BASE
    },
    Signature {
        name: "split",
        function: Function::Split,
        params: &[Ty::Text, Ty::Text],
        form: Form::Method,
        returns: Ty::List,
        example: "users.name.split(\" \")[0]",
        doc: "Splits a string at a separator, and returns a list of the parts.",
        ..BASE
    },
    Signature {
        name: "replace",
        function: Function::Replace,
        params: &[Ty::Text, Ty::Text, Ty::Text],
        form: Form::Method,
        example: "users.name.replace(\" \", \"-\")",
        doc: "Replaces every occurrence of the first argument with the second argument.",
        ..BASE
    },
    Signature {
        name: "trim",
        function: Function::Trim,
        form: Form::Method,
        params: &[Ty::Text],
        example: "users.name.trim()",
        doc: "Removes white space from both ends of a string.",
        ..BASE
    },
    Signature {
        name: "slice",
        function: Function::Slice,
        form: Form::Method,
        params: &[Ty::Sized, Ty::Int, Ty::Int],
        returns: Ty::Any,
        example: "users.name.slice(0, 3)",
        doc: "Returns part of a string, a list, or bytes. The part starts at the first position, and ends before the second position. Negative positions count from the end.",
        ..BASE
    },
    Signature {
        name: "join",
        function: Function::Join,
        form: Form::Method,
        params: &[Ty::List, Ty::Text],
        example: "[1, 2].join(\",\")",
        doc: "Joins the elements of a list into a string, with a separator between them.",
        ..BASE
    },
    Signature {
        name: "find",
        function: Function::Find,
        form: Form::Method,
        params: &[Ty::List, Ty::Text, Ty::Any],
        returns: Ty::Any,
        example: "json(\"$.items\").find(\"id\", 7)",
        doc: "Returns the first element of a list in which the given field has the given value, or `null`.",
        ..BASE
    },
    Signature {
        name: "lower",
        function: Function::Lower,
        form: Form::Method,
        params: &[Ty::Text],
        example: "users.name.lower()",
        doc: "Converts a string to lowercase.",
        ..BASE
    },
    Signature {
        name: "upper",
        function: Function::Upper,
        form: Form::Method,
        params: &[Ty::Text],
        example: "users.name.upper()",
        doc: "Converts a string to uppercase.",
        ..BASE
    },
    Signature {
        name: "min",
        function: Function::Min,
        params: &[Ty::Any, Ty::Any],
        returns: Ty::Any,
        example: "min(vu.id, 10)",
        doc: "Returns the smaller of two numbers.",
        ..BASE
    },
    Signature {
        name: "max",
        function: Function::Max,
        params: &[Ty::Any, Ty::Any],
        returns: Ty::Any,
        example: "max(vu.id, 10)",
        doc: "Returns the larger of two numbers.",
        ..BASE
    },
    Signature {
        name: "round",
        function: Function::Round,
        params: &[Ty::Float, Ty::Int],
        returns: Ty::Any,
        example: "round(2.345, 2)",
        doc: "Rounds a number to the given number of decimal places.",
        ..BASE
    },
    Signature {
        name: "int",
        function: Function::Int,
        params: &[Ty::Any],
        returns: Ty::Int,
        example: "int(users.age)",
        doc: "Converts a number or a string to an integer.",
        ..BASE
    },
    Signature {
        name: "double",
        function: Function::Double,
        params: &[Ty::Any],
        returns: Ty::Float,
        example: "double(\"1.5\")",
        doc: "Converts a number or a string to a floating-point number.",
        ..BASE
    },
    Signature {
        name: "string",
        function: Function::Text,
        params: &[Ty::Any],
        example: "string(vu.id)",
        doc: "Converts a value to a string. Bytes must be valid UTF-8.",
        ..BASE
    },
    Signature {
        name: "time_add",
        function: Function::TimeAdd,
        params: &[Ty::Any, Ty::Duration],
        returns: Ty::Any,
        example: "time_add(created, 7d)",
        doc: "Adds a duration to a date, or to a time in milliseconds. A date keeps its format and time zone. For `now` and for dates, you can also write `now + 7d` or `created - 1h`.",
        ..BASE
    },
    Signature {
        name: "time_millis",
        function: Function::TimeMillis,
        params: &[Ty::Any],
        returns: Ty::Int,
        // A folded call would be a plain number, to which no duration can be added.
        is_pure: false,
        example: "time_millis(created)",
        doc: "Converts an ISO 8601 date, a date from a response header, or a Unix timestamp to milliseconds since 1970. A timestamp below 100 billion is read as seconds. A date without a time zone is read as UTC.",
        ..BASE
    },
    Signature {
        name: "time_parse",
        function: Function::TimeParse,
        params: &[Ty::Text, Ty::Text],
        returns: Ty::Int,
        // A folded call would be a plain number, to which no duration can be added.
        is_pure: false,
        example: "time_parse(\"31.12.2030\", \"%d.%m.%Y\")",
        doc: "Parses a date in the given format, and returns milliseconds since 1970. The directives are %Y, %m, %d, %H, %M, %S, %L, %a, %b, %F, and %T. A time zone can follow the date.",
        ..BASE
    },
    Signature {
        name: "merge",
        function: Function::Merge,
        params: &[Ty::Map, Ty::Map],
        returns: Ty::Map,
        example: "merge(doc, changes)",
        doc: "Returns the first map with the fields of the second map added, as `doc + changes` does. A nested map is replaced as a whole.",
        ..BASE
    },
    Signature {
        name: "set_at",
        function: Function::SetAt,
        params: &[Ty::Any, Ty::List, Ty::Any],
        returns: Ty::Any,
        example: "set_at(doc, [\"items\", 0, \"count\"], 2)",
        doc: "Returns a map or a list with a new value at a path. A `set` step does the same with the key `doc.items[0].count`.",
        ..BASE
    },
    Signature {
        name: "without",
        function: Function::Without,
        params: &[Ty::Any, Ty::Any],
        returns: Ty::Any,
        form: Form::Either,
        example: "doc.without(\"id\")",
        doc: "Returns a copy of a map without the given field or fields. For a list, it leaves out the element at the given position.",
        ..BASE
    },
    Signature {
        name: "escape",
        function: Function::Escape,
        params: &[Ty::Any, Ty::Text],
        returns: Ty::Text,
        example: "escape(users.name, \"xml\")",
        doc: "Escapes a value for use in a `json` string, in `xml` text or attributes, or in a `cdata` section. A `template` file escapes its values automatically.",
        ..BASE
    },
    Signature {
        name: "shuffle",
        function: Function::Shuffle,
        params: &[Ty::List],
        returns: Ty::List,
        form: Form::Either,
        is_pure: false,
        example: "shuffle([1, 2, 3])",
        doc: "Returns a copy of a list in random order.",
        ..BASE
    },
    Signature {
        name: "pad_left",
        function: Function::PadLeft,
        params: &[Ty::Any, Ty::Int, Ty::Any],
        form: Form::Either,
        example: "pad_left(123, 5, \"0\")",
        doc: "Converts a value to a string, and repeats a character in front of it until it has the given length. A longer string is not shortened.",
        ..BASE
    },
    Signature {
        name: "redirected",
        function: Function::Redirected,
        params: &[],
        returns: Ty::Bool,
        needs_response: true,
        is_pure: false,
        example: "redirected()",
        doc: "Returns true if the request followed at least one redirect.",
        ..BASE
    },
];

impl Function {
    /// Number of arguments, including a method's receiver.
    pub fn arity(self) -> usize {
        SIGNATURES.iter().find(|s| s.function == self).map_or(0, |s| s.params.len())
    }
}
