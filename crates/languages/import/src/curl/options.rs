//! Parses the arguments of a curl command.
//!
//! The tables have the options of curl 7.88 to 8.23, as `curl --help all` lists them.

use std::time::Duration;

use super::error::CommandError;
use crate::text::Text;

/// Options that take a value. A letter after a colon is the short form.
const WITH_VALUE: &str = "abstract-unix-socket alt-svc aws-sigv4 cacert capath cert:E cert-type \
    ciphers config:K connect-timeout connect-to continue-at:C cookie:b cookie-jar:c \
    create-file-mode crlfile curves data:d data-ascii data-binary data-raw data-urlencode \
    delegation dns-interface dns-ipv4-addr dns-ipv6-addr dns-servers doh-url dump-header:D ech \
    egd-file engine etag-compare etag-save expect100-timeout form:F form-string ftp-account \
    ftp-alternative-to-user ftp-method ftp-port:P ftp-ssl-ccc-mode happy-eyeballs-timeout-ms \
    haproxy-clientip header:H help:h hostpubmd5 hostpubsha256 hsts interface ip-tos ipfs-gateway \
    json keepalive-cnt keepalive-time key key-type knownhosts krb libcurl limit-rate local-port \
    login-options mail-auth mail-from mail-rcpt max-filesize max-redirs max-time:m netrc-file \
    noproxy oauth2-bearer output:o output-dir parallel-max parallel-max-host pass pinnedpubkey \
    preproxy proto proto-default proto-redir proxy:x proxy-cacert proxy-capath proxy-cert \
    proxy-cert-type proxy-ciphers proxy-crlfile proxy-header proxy-key proxy-key-type proxy-pass \
    proxy-pinnedpubkey proxy-service-name proxy-tls13-ciphers proxy-tlsauthtype proxy-tlspassword \
    proxy-tlsuser proxy-user:U proxy1.0 pubkey quote:Q random-file range:r rate referer:e \
    request:X request-target resolve retry retry-delay retry-max-time sasl-authzid service-name \
    sigalgs socks4 socks4a socks5 socks5-gssapi-service socks5-hostname speed-limit:Y \
    speed-time:y ssl-sessions stderr telnet-option:t tftp-blksize time-cond:z tls-max \
    tls13-ciphers tlsauthtype tlspassword tlsuser trace trace-ascii trace-config unix-socket \
    upload-file:T upload-flags url url-query user:u user-agent:A variable vlan-priority write-out:w";

/// Options that take no value, in the same format. The prefix `no-` turns such an option off.
const SWITCHES: &str = "alpn anyauth append:a basic buffer:N ca-native cert-status clobber \
    compressed compressed-ssh create-dirs crlf digest disable:q disable-eprt disable-epsv \
    disallow-username-in-url doh-cert-status doh-insecure dump-ca-embed fail:f fail-early \
    fail-with-body false-start follow form-escape ftp-create-dirs ftp-pasv ftp-pret \
    ftp-skip-pasv-ip ftp-ssl-ccc ftp-ssl-control get:G globoff:g haproxy-protocol head:I http0.9 \
    http1.0:0 http1.1 http2 http2-prior-knowledge http3 http3-only ignore-content-length include \
    insecure:k ipv4:4 ipv6:6 junk-session-cookies:j keepalive list-only:l location:L \
    location-trusted manual:M metalink mptcp negotiate netrc:n netrc-optional next:: npn ntlm \
    ntlm-wb out-null parallel:Z parallel-immediate path-as-is post301 post302 post303 \
    progress-bar:# progress-meter proxy-anyauth proxy-basic proxy-ca-native proxy-digest \
    proxy-http2 proxy-http3 proxy-insecure proxy-negotiate proxy-ntlm proxy-ssl-allow-beast \
    proxy-ssl-auto-client-cert proxy-tlsv1 proxytunnel:p raw remote-header-name:J remote-name:O \
    remote-name-all remote-time:R remove-on-error retry-all-errors retry-connrefused sasl-ir \
    sessionid show-error:S show-headers:i silent:s skip-existing socks5-basic socks5-gssapi \
    socks5-gssapi-nec ssl ssl-allow-beast ssl-auto-client-cert ssl-no-revoke ssl-reqd \
    ssl-revoke-best-effort sslv2:2 sslv3:3 styled-output suppress-connect-headers tcp-fastopen \
    tcp-nodelay tftp-no-options tls-earlydata tlsv1:1 tlsv1.0 tlsv1.1 tlsv1.2 tlsv1.3 tr-encoding \
    trace-ids trace-time use-ascii:B verbose:v version:V xattr mail-rcpt-allowfails";

/// Options that change neither a request nor where it goes.
const HARMLESS: &str = "buffer ca-native clobber create-dirs create-file-mode disable dump-header \
    egd-file etag-save fail fail-early fail-with-body include keepalive keepalive-cnt \
    keepalive-time libcurl npn out-null output output-dir progress-bar progress-meter random-file \
    remote-header-name remote-name remote-name-all remote-time remove-on-error sessionid \
    show-error show-headers silent ssl-no-revoke ssl-revoke-best-effort stderr styled-output \
    suppress-connect-headers tcp-nodelay tlsv1 tlsv1.0 tlsv1.1 tlsv1.2 trace trace-ascii \
    trace-config trace-ids trace-time verbose write-out xattr";

/// Options that can send a request to another host.
const ROUTING: &str = "alt-svc config connect-to dns-servers doh-url hsts ipfs-gateway noproxy \
    preproxy proto-default proxy1.0 socks4 socks4a socks5 socks5-hostname";

/// The longest pause or timeout that is translated: one day.
const MILLIS_MAX: u64 = 86_400_000;

/// An option that a command has. A URL is represented as the option `url`.
#[derive(Debug, Clone)]
pub(super) struct CurlOption {
    /// The full long name, without `--` and `no-`.
    pub(super) name: &'static str,
    /// The value is empty for a switch.
    pub(super) value: Text,
    /// Whether the option was written with `--no-`.
    pub(super) is_negated: bool,
}

/// Parses the words after `curl`. An unknown option fails the whole command, as it does in curl,
/// because the next word could be either its value or a URL.
pub(super) fn parse(words: Vec<Text>) -> Result<Vec<CurlOption>, CommandError> {
    let mut parser = OptionParser { words: words.into_iter(), options: Vec::new() };
    let mut only_urls_follow = false;

    while let Some(word) = parser.words.next() {
        if only_urls_follow || !word.literal_prefix().starts_with('-') {
            parser.options.push(CurlOption { name: "url", value: word, is_negated: false });
        } else if word.as_literal() == Some("--") {
            only_urls_follow = true;
        } else if word.literal_prefix().starts_with("--") {
            parser.add_long_option(&word)?;
        } else {
            parser.add_short_options(&word)?;
        }
    }
    Ok(parser.options)
}

pub(super) fn is_harmless(name: &str) -> bool {
    HARMLESS.split(' ').any(|harmless| harmless == name)
}

pub(super) fn is_routing(name: &str) -> bool {
    ROUTING.split(' ').any(|routing| routing == name)
}

/// Parses a number of seconds, which may have a fraction.
pub(super) fn seconds_as_millis(seconds: &str) -> Option<u64> {
    let duration = Duration::try_from_secs_f64(seconds.parse().ok()?).ok()?;
    u64::try_from(duration.as_millis()).ok().filter(|millis| *millis <= MILLIS_MAX)
}

/// Parses the seconds of a timeout or a delay. Returns `None` for 0, which selects curl's default.
pub(super) fn nonzero_millis(seconds: &str) -> Option<u64> {
    seconds_as_millis(seconds).filter(|millis| *millis > 0)
}

struct OptionParser {
    /// The words that have not been parsed yet.
    words: std::vec::IntoIter<Text>,
    options: Vec<CurlOption>,
}

impl OptionParser {
    /// Parses `--name`, `--no-name`, or `--name=value`.
    fn add_long_option(&mut self, word: &Text) -> Result<(), CommandError> {
        let (name, attached_value) = word.skip_bytes("--".len()).split_once('=');
        let name = name.literal_prefix();
        if name.starts_with("expand-") {
            return Err(CommandError::ExpandsVariables { option: name.to_owned() });
        }

        let definition = Definition::by_name(name.strip_prefix("no-").unwrap_or(name))
            .ok_or_else(|| CommandError::UnknownLongOption { name: name.to_owned() })?;
        let value = self.take_value(definition, attached_value)?;

        let is_negated = name.starts_with("no-");
        self.options.push(CurlOption { name: definition.name, value, is_negated });
        Ok(())
    }

    /// Parses a word such as `-sSL` or `-sXPOST`. The first option that takes a value gets the rest
    /// of the word.
    fn add_short_options(&mut self, word: &Text) -> Result<(), CommandError> {
        for (index, letter) in word.literal_prefix().char_indices().skip(1) {
            let definition =
                Definition::by_letter(letter).ok_or(CommandError::UnknownShortOption { letter })?;
            let rest = word.skip_bytes(index + letter.len_utf8());
            let value = self.take_value(definition, (!rest.is_empty()).then_some(rest))?;

            self.options.push(CurlOption { name: definition.name, value, is_negated: false });
            if definition.takes_value {
                break;
            }
        }
        Ok(())
    }

    /// Returns the value from the option's own word, or else takes the next word.
    fn take_value(
        &mut self,
        definition: Definition,
        attached_value: Option<Text>,
    ) -> Result<Text, CommandError> {
        if !definition.takes_value {
            return Ok(Text::default());
        }
        let value = attached_value.or_else(|| self.words.next());
        value.ok_or(CommandError::MissingValue { option: definition.name })
    }
}

/// An entry of [`WITH_VALUE`] or [`SWITCHES`].
#[derive(Clone, Copy)]
struct Definition {
    name: &'static str,
    letter: Option<char>,
    takes_value: bool,
}

impl Definition {
    fn all() -> impl Iterator<Item = Self> {
        [(WITH_VALUE, true), (SWITCHES, false)].into_iter().flat_map(|(table, takes_value)| {
            table.split(' ').map(move |entry| {
                let (name, letter) = entry.split_once(':').unwrap_or((entry, ""));
                Self { name, letter: letter.chars().next(), takes_value }
            })
        })
    }

    fn by_letter(letter: char) -> Option<Self> {
        Self::all().find(|option| option.letter == Some(letter))
    }

    /// Finds an option by its name, or by an abbreviation that fits no other option.
    fn by_name(name: &str) -> Option<Self> {
        if let Some(exact) = Self::all().find(|option| option.name == name) {
            return Some(exact);
        }

        let mut candidates = Self::all().filter(|option| option.name.starts_with(name));
        let first = candidates.next()?;
        candidates.next().is_none().then_some(first)
    }
}
