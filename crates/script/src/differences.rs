//! What a script does differently with k6's behavior and with Hyperscale's own. The table in
//! `docs/k6.md` comes from this one.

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
    /// As the files in `js/` name it.
    name: &'static str,
    subject: &'static str,
    k6: &'static str,
    /// Only the documentation has it.
    #[cfg(test)]
    own: &'static str,
}

differences! {
    UndefinedHeader: "a header whose value is `undefined`", "sends the text `undefined`", "leaves it out";
    EmptyParameter: "a parameter such as `timeout` that is `null` or `undefined`", "converts it, or does not send the request", "leaves it out";
    EmptyTag: "a tag that is `null` or `undefined`", "refuses it", "leaves it out";
    UrlTag: "a request with its own tag `url`", "overwrites that tag", "keeps it";
    TextAsTags: "a string in place of tags", "makes a tag of each character", "ignores it";
    NumberAsData: "a number or a boolean as a body or as data", "refuses it", "takes its text";
    InvalidUrl: "a URL that cannot be parsed", "records no metric", "counts a failed request";
    RepairedUrl: "a URL with a line break or a stray `%`", "does not send the request", "sends it";
    EncodedUrl: "a URL with a space or a non-ASCII letter", "encodes it in `res.url` and in tags", "keeps it as written";
    CookieValue: "a cookie with JSON or non-ASCII characters", "drops it, or those characters", "keeps it";
    SecureCookie: "a `Secure` cookie for a loopback address without TLS", "does not send it", "sends it";
    CookieRemoval: "`delete()` and `clear()` of a cookie jar", "removes only cookies for the folder of the URL", "removes those of any matching path";
    CookieDate: "an ISO date as `expires` of a cookie", "throws", "sets the cookie";
    ViewAsFile: "`http.file()` with a typed array", "throws", "sends it";
    UndefinedFileType: "`http.file()` with `undefined` as its type", "sends an empty type", "sends `application/octet-stream`";
    Charset: "a body in Latin-1, or with a byte order mark", "reads its bytes as UTF-8", "decodes it";
    ConnectionHeader: "the response header `Connection: close`", "hides it", "shows it";
    EmptyJsonPath: "`res.json('')` and `res.json(undefined)`", "gives `undefined`", "gives the whole value";
    BrowserSelector: "a selector such as `[id=7]`, `:first`, `:is()`, or `:has(> a)`", "finds nothing", "finds the elements";
    HashEncoding: "a hash without an encoding", "throws", "gives hexadecimal";
    RunContext: "`check()`, `group()`, or `exec.vu` in the init code", "throws", "allows it";
    ScenarioContext: "`exec.scenario` outside of an iteration", "throws", "allows it";
    InitContext: "`open()`, `require()`, or `csv.Parser` after the init code", "throws", "allows it";
    ShortMetricName: "a metric whose name has one character", "throws", "allows it";
    SortedSharedArray: "`sort()` of a `SharedArray`", "throws", "throws only if it would change";
    ShownOptions: "`vus`, `iterations`, `duration`, and `stages` of `exec.test.options`", "leaves them out", "has their values";
    SetupFields: "a cookie or a file in the result of `setup()`", "gives its fields the names of Go", "keeps their names too";
    SetupNumber: "`NaN` or `Infinity` in the result of `setup()`", "throws", "gives `null`";
    SummaryFile: "an object as a file of `handleSummary()`", "throws", "writes it as JSON";
    SystemTags: "`systemTags` without `group` or `scenario`", "removes these tags", "keeps them";
    Ramp: "a ramp of VUs", "starts or stops a VU when the ramp reaches the next number", "does so half a step earlier, which can raise `vus_max`";
    SetupTimeout: "a `setup()` that still sends requests after 60 s", "ends it", "waits longer, unless `setupTimeout` is set";
    Interrupt: "Ctrl-C and `hyperscale cancel`", "interrupts running iterations", "lets them finish within `gracefulStop`";
    InitOrder: "init code that throws only for some VUs", "does not call `setup()`", "calls `setup()` first";
    SocketName: "`ws.connect()` without the tag `name`", "sets no such tag", "sets it to the URL";
    GrpcConnect: "`connect()` of gRPC", "waits for the server's first response", "does not wait";
    Refusal: "a threshold that is not a list or has an empty tag; a browser other than `chromium`", "refuses the script", "warns";
}

const _: () = assert!(TABLE.len() <= u64::BITS as usize);

impl Difference {
    pub(crate) fn of_name(name: &str) -> Option<Self> {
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
    /// The set with one more.
    #[must_use]
    pub const fn with(self, difference: Difference) -> Self {
        Self(self.0 | 1 << difference as u32)
    }

    /// The union of two sets.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Whether the set contains it.
    #[must_use]
    pub const fn has(self, difference: Difference) -> bool {
        self.0 & 1 << difference as u32 != 0
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = Difference> {
        let rows = if self.0 == 0 { &[] } else { TABLE };
        rows.iter().map(|row| row.difference).filter(move |it| self.has(*it))
    }
}

/// The dialect of a realm, and the differences that need no warning, or no further one.
#[derive(Debug)]
pub(crate) struct Behavior {
    pub(crate) is_k6: bool,
    known: Cell<Differences>,
}

impl Behavior {
    pub(crate) fn new(dialect: Dialect, warns: bool) -> Self {
        let known = Differences(if warns { 0 } else { u64::MAX });
        Self { is_k6: dialect == Dialect::K6, known: Cell::new(known) }
    }

    /// Whether it matters if a call meets this difference.
    pub(crate) fn minds(&self, difference: Difference) -> bool {
        self.is_k6 || !self.known.get().has(difference)
    }

    /// True the first time that a difference needs a warning.
    pub(crate) fn is_news(&self, difference: Difference) -> bool {
        !self.known.replace(self.known.get().with(difference)).has(difference)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_documentation_has_the_table() {
        const HEAD: &str = "| Case | With k6's behavior, it | Otherwise, it |\n|---|---|---|\n";
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/k6.md");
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
        assert!(is_current, "docs/k6.md is outdated; run this test with HYPERSCALE_WRITE_DOCS=1");
    }
}
