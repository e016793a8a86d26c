//! The cases in which a script behaves differently in k6's dialect and in Hyperscale's. A test
//! generates the table in `docs/reference/k6.md` from this list.

use std::cell::Cell;

use crate::dialect::Dialect;

macro_rules! differences {
    ($($name:ident: $subject:literal, $k6:literal, $own:literal;)*) => {
        /// A point in which the dialects differ.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Difference {
            $(#[doc = $subject] $name,)*
        }

        const TABLE: &[Row] = &[$(Row {
            difference: Difference::$name,
            name: stringify!($name),
            subject: $subject,
            k6: $k6,
            #[cfg(test)]
            own: $own,
        },)*];
    };
}

struct Row {
    difference: Difference,
    /// The name that the files in `js/` use.
    name: &'static str,
    subject: &'static str,
    k6: &'static str,
    /// Hyperscale's default behavior, which appears only in the documentation.
    #[cfg(test)]
    own: &'static str,
}

// Each row has the case, what k6 does, and what Hyperscale does by default.
differences! {
    UndefinedHeader: "a header whose value is `undefined`", "sends the string `undefined`", "omits the header";
    EmptyParameter: "a parameter such as `timeout` that is `null` or `undefined`", "converts the value, or does not send the request", "ignores the parameter";
    EmptyTag: "a tag that is `null` or `undefined`", "rejects the tag", "omits the tag";
    UrlTag: "a request with its own tag named `url`", "overwrites the tag", "keeps the tag";
    TextAsTags: "a string in place of tags", "creates a tag for each character", "ignores the string";
    NumberAsData: "a number or a boolean passed as a body or as data", "rejects the value", "converts the value to a string";
    InvalidUrl: "a URL that cannot be parsed", "records no metric", "counts a failed request";
    RepairedUrl: "a URL with a line break or a stray `%`", "does not send the request", "sends the request";
    EncodedUrl: "a URL with a space or a non-ASCII letter", "encodes the URL in `res.url` and in tags", "shows the URL as written";
    CookieValue: "a cookie with JSON or non-ASCII characters", "drops the cookie or its invalid characters", "keeps the cookie unchanged";
    SecureCookie: "a `Secure` cookie for a loopback address without TLS", "does not send the cookie", "sends the cookie";
    CookieRemoval: "`delete()` or `clear()` on a cookie jar", "removes only the cookies for the URL's directory", "removes the cookies for every matching path";
    CookieDate: "an ISO date in a cookie's `expires`", "throws an exception", "sets the cookie";
    ViewAsFile: "`http.file()` with a typed array", "throws an exception", "sends the file";
    UndefinedFileType: "`http.file()` with `undefined` as the content type", "sends an empty content type", "sends `application/octet-stream`";
    Charset: "a body with a `charset` such as Latin-1, or with a byte order mark", "reads the body as UTF-8", "decodes the body with its own encoding";
    ConnectionHeader: "the response header `Connection: close`", "hides the header", "shows the header";
    EmptyJsonPath: "`res.json('')` or `res.json(undefined)`", "returns `undefined`", "returns the whole document";
    BrowserSelector: "a selector such as `[id=7]`, `:first`, `:is()`, or `:has(> a)`", "finds nothing", "finds the elements";
    HashEncoding: "a hash without an output encoding", "throws an exception", "returns a hexadecimal string";
    RunContext: "`check()`, `group()`, or `exec.vu` in the init code", "throws an exception", "allows the call";
    ScenarioContext: "`exec.scenario` outside of an iteration", "throws an exception", "allows the access";
    InitContext: "`open()`, `require()`, or `csv.Parser` after the init code", "throws an exception", "allows the call";
    CommonJsDefault: "the default import of a CommonJS module with a member `default`", "imports that member", "imports the whole object, unless it has `__esModule`";
    ShortMetricName: "a metric whose name has one character", "throws an exception", "accepts the name";
    SortedSharedArray: "`sort()` on a `SharedArray`", "throws an exception", "throws an exception only if the order would change";
    ShownOptions: "`vus`, `iterations`, `duration`, and `stages` in `exec.test.options`", "omits these options", "includes these options";
    SetupFields: "a cookie or a file that `setup()` returns", "renames the fields to their Go names", "also keeps the JavaScript names";
    SetupNumber: "`NaN` or `Infinity` in the result of `setup()`", "throws an exception", "converts the value to `null`";
    SummaryFile: "an object that `handleSummary()` returns as a file's contents", "throws an exception", "writes the object as JSON";
    SystemTags: "`systemTags` without `group` or `scenario`", "removes these tags", "keeps these tags";
    Ramp: "a ramp of VUs", "starts or stops a VU when the ramp reaches the next integer", "rounds to the nearest number of VUs, which can raise `vus_max`";
    SetupTimeout: "a `setup()` that still sends requests after 60 s", "stops `setup()`", "waits longer, unless `setupTimeout` is set";
    Interrupt: "Ctrl-C or `hyperscale cancel`", "interrupts running iterations", "lets iterations finish within `gracefulStop`";
    InitOrder: "init code that throws only for some VUs", "does not call `setup()`", "calls `setup()` first";
    SocketName: "`ws.connect()` without a `name` tag", "does not set the tag", "sets the tag to the URL";
    GrpcConnect: "`connect()` on a gRPC client", "waits for the server's first response", "does not wait";
    KafkaBase64: "a Kafka key or value in base64", "decodes the string, as xk6-kafka 1 does", "keeps the string";
    SqlBytes: "a SQL value such as MySQL text, a decimal, JSON, or a UUID", "returns bytes", "returns a string, a number, or an object";
    GrpcSchema: "an invalid `.proto` file whose services the script does not name", "rejects the script", "prints a warning";
    GrpcReflection: "`connect()` with `reflect` to a server that does not list its services", "throws an exception", "asks for each service when it is called";
    GrpcArgument: "an unknown gRPC parameter, or a parameter or metadata of the wrong type", "throws an exception", "ignores or converts the value";
    GrpcMetadata: "metadata for gRPC with a non-ASCII character", "fails the call with status 13", "sends the metadata";
    GrpcReceiveLimit: "a gRPC message over 4 MiB without `maxReceiveSize`", "fails the call with status 8", "accepts the message";
    GrpcCancel: "the error of a cancelled gRPC stream", "has the code 2", "has the code 1";
    SocketArgument: "an invalid argument of a WebSocket, such as an object to send or a timer of 0 ms", "throws an exception", "ignores or converts the value";
    SocketHandler: "reading a WebSocket handler such as `onclose`", "returns a function, even if no handler is set", "returns the handler or `null`";
    SocketClose: "a server that answers `close()` of a `WebSocket` with a code other than 1000 or 1001", "emits an `error` event", "emits only the `close` event";
    RefusedSocket: "a failed `ws.connect()`", "returns no `url`, only 1 KiB of the body, and an `error` only if there is no response", "returns the URL, the body, and an error";
    Refusal: "a threshold that is not an array, an empty tag in a threshold, or a browser other than `chromium`", "rejects the script", "prints a warning";
}

// `Differences` has one bit for each row.
const _: () = assert!(TABLE.len() <= u64::BITS as usize);

impl Difference {
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        TABLE.iter().find(|row| row.name == name).map(|row| row.difference)
    }

    /// The warning for a script that has not chosen a dialect.
    #[must_use]
    pub fn warning(self) -> String {
        let Row { subject, k6, .. } = TABLE[self as usize];
        format!("k6 differs for {subject}: it {k6}; choose with `ext.hyperscale.likeK6`")
    }
}

/// A set of differences.
#[derive(Debug, Clone, Copy, Default)]
pub struct Differences(u64);

impl Differences {
    /// Returns this set with `difference` added.
    #[must_use]
    pub const fn with(self, difference: Difference) -> Self {
        Self(self.0 | 1 << difference as u32)
    }

    /// The union of two sets.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Whether the set contains `difference`.
    #[must_use]
    pub const fn has(self, difference: Difference) -> bool {
        self.0 & 1 << difference as u32 != 0
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = Difference> {
        // This runs for each response, and the set is nearly always empty.
        let rows = if self.0 == 0 { &[] } else { TABLE };
        rows.iter().map(|row| row.difference).filter(move |difference| self.has(*difference))
    }
}

/// The dialect of a realm, and the warnings that it has given about differences.
#[derive(Debug)]
pub(crate) struct Behavior {
    pub(crate) is_k6: bool,
    /// The differences that were already reported, or all of them if warnings are off.
    silenced: Cell<Differences>,
}

impl Behavior {
    pub(crate) fn new(dialect: Dialect, warns: bool) -> Self {
        let silenced = Differences(if warns { 0 } else { u64::MAX });
        Self { is_k6: dialect == Dialect::K6, silenced: Cell::new(silenced) }
    }

    /// Whether this case would change the behavior or cause a warning. If not, the work of
    /// detecting it can be skipped.
    pub(crate) fn needs_to_detect(&self, difference: Difference) -> bool {
        self.is_k6 || !self.silenced.get().has(difference)
    }

    /// Returns whether a warning about this difference is due, and silences later ones.
    pub(crate) fn take_warning(&self, difference: Difference) -> bool {
        let silenced = self.silenced.get();
        self.silenced.set(silenced.with(difference));
        !silenced.has(difference)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_documentation_has_the_table() {
        const HEAD: &str = "| Case | k6 and compatibility mode | Default mode |\n|---|---|---|\n";
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/k6.md");
        let text = std::fs::read_to_string(path).unwrap();
        let (before, rest) = text.split_once(HEAD).unwrap();
        let after = &rest[rest.find("\n\n").unwrap() + 1..];
        let line = |Row { subject, k6, own, .. }: &Row| {
            format!("| {}{} | {k6} | {own} |\n", subject[..1].to_uppercase(), &subject[1..])
        };

        let wanted = format!("{before}{HEAD}{}{after}", TABLE.iter().map(line).collect::<String>());

        if std::env::var_os("HYPERSCALE_WRITE_DOCS").is_some() {
            std::fs::write(path, &wanted).unwrap();
        }
        let is_current = std::fs::read_to_string(path).unwrap() == wanted;
        assert!(
            is_current,
            "docs/reference/k6.md is outdated; run this test with HYPERSCALE_WRITE_DOCS=1"
        );
    }
}
