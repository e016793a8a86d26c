//! The options of curl 7.88 to 8.23, as `curl --help all` lists them.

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

/// The others, without the `no-` that turns one off.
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

pub(super) fn is_harmless(name: &str) -> bool {
    HARMLESS.split(' ').any(|it| it == name)
}

pub(super) fn is_routing(name: &str) -> bool {
    ROUTING.split(' ').any(|it| it == name)
}

#[derive(Debug, Clone, Copy)]
struct Known {
    name: &'static str,
    letter: &'static str,
    has_value: bool,
}

fn all() -> impl Iterator<Item = Known> {
    [(WITH_VALUE, true), (SWITCHES, false)].into_iter().flat_map(|(table, has_value)| {
        table.split(' ').map(move |entry| {
            let (name, letter) = entry.split_once(':').unwrap_or((entry, ""));
            Known { name, letter, has_value }
        })
    })
}

/// The option with this name, or the only one that begins with it.
fn named(name: &str) -> Option<Known> {
    let mut longer = all().filter(|it| it.name.starts_with(name));
    all().find(|it| it.name == name).or_else(|| longer.next().filter(|_| longer.next().is_none()))
}

/// An option of a command by its long name. A URL is the value of `url`.
#[derive(Debug, Clone)]
pub(super) struct Given {
    pub(super) name: &'static str,
    pub(super) value: Text,
    /// Unset after `--no-`.
    pub(super) is_on: bool,
}

/// Fails where curl does, because the meaning of the following words is unknown.
pub(super) fn parse(words: Vec<Text>) -> Result<Vec<Given>, String> {
    let (mut words, mut given, mut has_options) = (words.into_iter(), Vec::new(), true);
    while let Some(word) = words.next() {
        let start = word.literal_prefix();
        let mut add = |known: Known, attached: Option<Text>, is_on| {
            let value = match known.has_value {
                true => attached.or_else(|| words.next()),
                false => Some(Text::default()),
            };
            let value = value.ok_or_else(|| format!("--{} lacks its value", known.name))?;
            given.push(Given { name: known.name, value, is_on });
            Ok::<(), String>(())
        };
        if !has_options || !start.starts_with('-') {
            add(Known { name: "url", letter: "", has_value: true }, Some(word), true)?;
        } else if word.as_literal() == Some("--") {
            has_options = false;
        } else if start.starts_with("--") {
            let (name, attached) = word.skip_bytes(2).split_once('=');
            let (name, unknown) = (name.literal_prefix(), || {
                format!("curl has no option --{}", name.literal_prefix())
            });
            if name.starts_with("expand-") {
                return Err(format!("--{name} is not translated"));
            }
            let known = named(name.strip_prefix("no-").unwrap_or(name)).ok_or_else(unknown)?;
            add(known, attached, !name.starts_with("no-"))?;
        } else {
            for (at, letter) in start.char_indices().skip(1) {
                let known = all().find(|it| it.letter.starts_with(letter));
                let known = known.ok_or_else(|| format!("curl has no option -{letter}"))?;
                add(known, Some(word.skip_bytes(at + 1)).filter(|rest| !rest.is_empty()), true)?;
                if known.has_value {
                    break;
                }
            }
        }
    }
    Ok(given)
}
