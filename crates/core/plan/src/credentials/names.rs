//! Recognizes the names of fields that hold credentials.

/// A name is secret if it ends with one of these, ignoring case, separators, and trailing digits.
const SECRET_SUFFIXES: [&str; 20] = [
    "password",
    "passwd",
    "passphrase",
    "passcode",
    "secret",
    "token",
    "apikey",
    "accesskey",
    "authkey",
    "appkey",
    "clientkey",
    "consumerkey",
    "functionskey",
    "licensekey",
    "secretkey",
    "privatekey",
    "subscriptionkey",
    "credentials",
    "authorization",
    "sessionid",
];

/// These count only as the whole last word of a name, so that `bypass` is not secret.
const SECRET_WORDS: [&str; 9] =
    ["bearer", "pass", "pwd", "pw", "pin", "otp", "jwt", "auth", "cookie"];

/// Words that mark another password field of a form, as in `password_confirmation`.
const PASSWORD_QUALIFIERS: [&str; 6] = ["confirm", "repeat", "again", "new", "old", "check"];

/// The words of a name such as `X-Api-Key` or `accessToken`, in lower case.
#[must_use]
pub fn words(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    let mut last = ' ';
    for c in name.chars() {
        if c.is_ascii_uppercase() && (last.is_ascii_lowercase() || last.is_ascii_digit()) {
            spaced.push(' ');
        }
        spaced.push(if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { ' ' });
        last = c;
    }
    spaced.split_whitespace().map(str::to_owned).collect()
}

/// Whether a field of this name holds a password, a key, or a token.
#[must_use]
pub fn is_secret(name: &str) -> bool {
    let words = words(name);
    let joined = words.concat();
    let joined = without_trailing_digits(&joined);

    let is_qualified_password =
        joined.contains("password") && PASSWORD_QUALIFIERS.iter().any(|word| joined.contains(word));
    is_qualified_password
        || SECRET_SUFFIXES.iter().any(|suffix| joined.ends_with(suffix))
        || words.last().is_some_and(|last| SECRET_WORDS.contains(&without_trailing_digits(last)))
}

fn without_trailing_digits(name: &str) -> &str {
    name.trim_end_matches(|c: char| c.is_ascii_digit())
}

/// Whether a name ends with the word `key`, as `X-Master-Key` does, and is not that of a record,
/// or of a public key.
fn is_access_key(name: &str) -> bool {
    const OTHER_KINDS: [&str; 10] = [
        "host",
        "idempotency",
        "sort",
        "partition",
        "primary",
        "foreign",
        "cache",
        "routing",
        "public",
        "websocket",
    ];
    match &words(name)[..] {
        [.., kind, last] => last == "key" && !OTHER_KINDS.contains(&kind.as_str()),
        _ => false,
    }
}

/// Whether reports hide the value of a field with this name.
pub(super) fn is_masked(name: &str) -> bool {
    // These tokens grant no access, and a user needs to see them to debug a test.
    const HARMLESS: [&str; 9] = [
        "csrf",
        "xsrf",
        "authenticity",
        "pagetoken",
        "nexttoken",
        "continuation",
        "firsttoken",
        "pertoken",
        "allowcredentials",
    ];
    const MORE_ENDS: [&str; 6] =
        ["assertion", "signature", "codeverifier", "sessid", "sessionkey", "credential"];

    let joined = words(name).concat();
    let is_credential = is_secret(name)
        || ["psk", "sig", "session", "card", "cardnumber", "cvv", "cvc"].contains(&joined.as_str())
        || is_access_key(name)
        || MORE_ENDS.iter().any(|end| joined.ends_with(end));
    is_credential && !HARMLESS.iter().any(|word| joined.contains(word))
}
