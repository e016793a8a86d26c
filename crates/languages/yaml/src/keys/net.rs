//! The keys of connections: HTTP, addresses, bandwidth, DNS, and TLS.

use hyperscale_protocol::spec::Kind::{
    Bool, Choice, Count, Duration, File, List, Map, OneOf, Template, Text,
};
use hyperscale_protocol::spec::{Key, Section, key, sub};

use super::kinds::{LIKE, RATE_OR_RATES, TEXT_OR_TEXTS, TEXTS};

pub(super) static HTTP: Section = Section {
    name: "http",
    heading: "HTTP",
    anchor: "http",
    doc: "Use `defaults.http` to choose the HTTP version, and to control connections, redirects, and cookies.",
    required: &[],
    keys: &[
        key(
            "version",
            Choice(&["auto", "1.1", "2", "3"]),
            "auto",
            "Selects the HTTP version. With `auto`, requests use HTTP/2 if the server offers it over TLS, and HTTP/1.1 otherwise. Version `2` also works without TLS if the server supports that. Version `3` needs TLS, and a packaged release or a build with `--features full`",
        ),
        key(
            "connections",
            Choice(&["per-vu", "pool"]),
            "per-vu",
            "Decides whether VUs share their HTTP and gRPC connections. With `per-vu`, each VU has its own connections, like a browser. With `pool`, the VUs on each core share a connection pool, like a backend service",
        ),
        key(
            "pool_size",
            Count,
            "100",
            "Limits the number of pooled connections for each core and host",
        ),
        key(
            "min_connections",
            Count,
            "36, or `max_vus` if that is lower",
            "Sets the number of connections on which the iterations of an arrival rate take turns. There are more connections if more iterations run at once",
        ),
        key(
            "max_requests",
            Count,
            "",
            "Limits the number of requests on one connection. Write 1 to disable keep-alive",
        ),
        key(
            "max_age",
            Duration,
            "",
            "Closes a connection when it reaches this age and has finished its requests",
        ),
        key("idle", Duration, "", "Closes a connection that has been idle for this time"),
        key(
            "redirects",
            Count,
            "5",
            "Limits how many redirects are followed. A request fails if it needs more redirects. With 0, the redirect itself is the response",
        ),
        key(
            "referer",
            Bool,
            "false",
            "Sends the URL of the VU's current page in the `referer` header of each HTTP step, as a browser does",
        ),
        key(
            "like",
            LIKE,
            "browser",
            "Imitates this client in the cases where HTTP clients differ, such as after a redirect. [Imported tests](../import.md) set this key",
        ),
        key(
            "cookies",
            OneOf(&[Bool, Choice(&["per-vu", "per-iteration"])]),
            "true",
            "Decides how long cookies are kept. With `per-vu`, a VU keeps its cookies. With `per-iteration`, each iteration starts with only the cookies from `setup` and `each_vu.setup`. The value `true` means `per-iteration` for an arrival rate, and `per-vu` for other loads. Write `false` to disable cookies",
        ),
        key(
            "compression",
            Bool,
            "true",
            "Asks for compressed responses (gzip, deflate, br, or zstd), and decompresses them. A corrupt or truncated body fails the request, even if no check reads the body",
        ),
        key("connect_timeout", Duration, "10s", "Limits how long it can take to open a connection"),
        key(
            "first_byte_timeout",
            Duration,
            "",
            "Limits how long a request waits for the first byte of its response",
        ),
    ],
};

pub(super) static NET: Section = Section {
    name: "net",
    heading: "Network",
    anchor: "network",
    doc: "Use `defaults.net` to control how connections reach the target.",
    required: &[],
    keys: &[
        key(
            "source_ips",
            TEXTS,
            "",
            "Lists the local IP addresses to send from. The addresses are used in turn",
        ),
        key(
            "resolve",
            Map(&TEXT_OR_TEXTS),
            "",
            "Maps host names to IP addresses, instead of using DNS. A port is optional. The name `*.example.com` matches all subdomains of `example.com`",
        ),
        key("dns", sub("dns"), "", "Configures how host names are resolved"),
        key(
            "proxy",
            Template,
            "",
            "Sends traffic through an HTTP or SOCKS5 [proxy](../../writing-tests/connections.md). Put credentials in the URL, as in `socks5://user:${secrets.NAME}@10.0.0.7:1080`",
        ),
        key(
            "no_proxy",
            TEXT_OR_TEXTS,
            "",
            "Lists the hosts to reach without the proxy, as `NO_PROXY` does. Each entry is a host name, an IP address, or a network, and can have a port. A host name also matches its subdomains",
        ),
        key(
            "bandwidth",
            RATE_OR_RATES,
            "unlimited",
            "Limits the bandwidth of each VU, to imitate slow clients. A single rate applies to downloads and uploads separately",
        ),
    ],
};

pub(super) static BANDWIDTH: Section = Section {
    name: "bandwidth",
    heading: "Bandwidth",
    anchor: "bandwidth",
    doc: "Use `bandwidth` to imitate slow clients, such as phones. You can set it under `defaults.net` or in a workflow.",
    required: &[],
    keys: &[
        key("download", Text, "unlimited", "Limits the rate at which each VU receives data"),
        key("upload", Text, "unlimited", "Limits the rate at which each VU sends data"),
    ],
};

pub(super) static DNS: Section = Section {
    name: "dns",
    heading: "DNS",
    anchor: "dns",
    doc: "Use `defaults.net.dns` to control how host names are resolved.",
    required: &[],
    keys: &[
        key(
            "family",
            Choice(&["auto", "v4", "v6"]),
            "auto",
            "Selects IPv4 or IPv6 addresses. With `auto`, both kinds are allowed",
        ),
        key(
            "ttl",
            Duration,
            "the whole test",
            "Sets how long DNS responses are cached. Only new connections use a changed address, so also set `http.max_age` to make busy VUs reconnect",
        ),
        key(
            "select",
            Choice(&["first", "round-robin", "random"]),
            "round-robin",
            "Selects the address to try first if a name has several addresses. If that address refuses the connection or does not respond within 250 ms, the next address is tried too",
        ),
    ],
};

const TLS_VERSIONS: &[&str] = &["1.0", "1.1", "1.2", "1.3"];

const CLIENT_CERT: Key = key(
    "cert",
    File,
    "",
    "Sends the client certificate chain in this PEM, DER, PKCS#7, or PKCS#12 file",
);
const CLIENT_KEY: Key = key(
    "key",
    Template,
    "",
    "Provides the private key, if the file of `cert` does not contain it. Write the path of a PEM or DER file, or `${secrets.NAME}` for a secret in PEM format",
);
const KEY_PASSWORD: Key = key(
    "password",
    Template,
    "",
    "Decrypts the key or the PKCS#12 file, in a build with the `openssl` feature. Write it as `${secrets.NAME}`",
);

pub(super) static TLS: Section = Section {
    name: "tls",
    heading: "TLS",
    anchor: "tls",
    doc: "Use `defaults.tls` to trust a private CA, to send a client certificate, or to choose TLS versions.",
    required: &[],
    keys: &[
        key(
            "ca",
            File,
            "system CAs",
            "Trusts the CA certificates in this PEM, DER, PKCS#7, or PKCS#12 file",
        ),
        CLIENT_CERT,
        CLIENT_KEY,
        KEY_PASSWORD,
        key(
            "certs",
            List(&sub("certificate")),
            "",
            "Sends other client certificates to some hosts",
        ),
        key(
            "server_name",
            Text,
            "host of the URL",
            "Sets the name that is sent with SNI and expected in the server's certificate",
        ),
        key(
            "min",
            Choice(TLS_VERSIONS),
            "1.2",
            "Sets the lowest TLS version to use. Versions before 1.2 need a build with the `openssl` feature",
        ),
        key("max", Choice(TLS_VERSIONS), "1.3", "Sets the highest TLS version to use"),
        key("handshake_timeout", Duration, "10s", "Limits how long the TLS handshake can take"),
        key("insecure", Bool, "false", "Skips the verification of the server's certificate"),
        key(
            "resume",
            Bool,
            "false",
            "Lets a VU resume its own TLS sessions when it reconnects, as browsers do. Otherwise, every connection performs a full handshake",
        ),
    ],
};

pub(super) static CERTIFICATE: Section = Section {
    name: "certificate",
    heading: "Client certificates",
    anchor: "client-certificates",
    doc: "Use `defaults.tls.certs` if the hosts in a test need different client certificates.",
    required: &["hosts", "cert"],
    keys: &[
        key(
            "hosts",
            TEXT_OR_TEXTS,
            "",
            "Lists the hosts that get this certificate, as they appear in URLs but without a port. `*.example.com` matches all subdomains",
        ),
        CLIENT_CERT,
        CLIENT_KEY,
        KEY_PASSWORD,
    ],
};
