//! The options for connections. A test has one set of them, for all its requests.

use super::body::Files;
use crate::model::Test;
use crate::text::Text;
use crate::yaml::Yaml;

/// A time in seconds, as milliseconds.
pub(super) fn millis(seconds: &str) -> Option<u64> {
    let time = std::time::Duration::try_from_secs_f64(seconds.parse().ok()?).ok()?;
    u64::try_from(time.as_millis()).ok().filter(|it| *it <= 86_400_000)
}

/// The addresses of `--resolve`, by host and port.
pub(super) fn static_host(value: &str) -> Option<(String, u16, Yaml)> {
    let mut parts = value.trim_start_matches('+').splitn(3, ':');
    let (host, port) = (parts.next()?.to_lowercase(), parts.next()?.parse().ok()?);
    let address = |it: &str| {
        let address: std::net::IpAddr = it.trim_matches(['[', ']']).parse().ok()?;
        Some(Yaml::Text(address.to_string()))
    };
    Some((host, port, Yaml::List(parts.next()?.split(',').map(address).collect::<Option<_>>()?)))
}

/// Translates an option into a key of `defaults`, and returns its name. `None` for other options.
pub(super) fn share(files: &mut Files<'_, '_>, name: &str, value: &Text) -> Option<&'static str> {
    type Section<'o> = for<'t> fn(&'t mut Test<'o>) -> &'t mut Vec<(&'static str, Yaml)>;
    let [http, net, tls]: [Section<'_>; 3] =
        [|it| &mut it.http, |it| &mut it.net, |it| &mut it.tls];
    let (fixed, text) = (value.as_literal()?, |it: &str| Yaml::Text(it.to_owned()));
    let pem = |files: &mut Files<'_, '_>| {
        files.text(fixed)?.as_literal().filter(|it| it.contains("-----BEGIN ")).map(str::to_owned)
    };
    let (section, key, value) = match name {
        "insecure" => (tls, "insecure", Yaml::plain(true)),
        "tlsv1.3" => (tls, "min", text("1.3")),
        "tls-max" if fixed == "1.2" || fixed == "1.3" => (tls, "max", text(fixed)),
        "cacert" | "cert" => {
            let content = pem(files).filter(|it| !it.contains("PRIVATE KEY"))?.into_bytes();
            let known =
                files.test.files.iter().find(|(_, it)| **it == content).map(|it| it.0.clone());
            let path = known.unwrap_or_else(|| files.test.add_file(fixed, content));
            (tls, if name == "cert" { "cert" } else { "ca" }, Yaml::path(&path))
        }
        "key" => {
            let content = pem(files)?;
            (
                tls,
                "key",
                text(
                    &Text::placeholder(files.test.declare_secret("client_key", Some(&content)))
                        .to_template(),
                ),
            )
        }
        "http1.1" => (http, "version", text("1.1")),
        "http2" => (http, "version", text("auto")),
        "http2-prior-knowledge" => (http, "version", text("2")),
        "http3-only" => (http, "version", text("3")),
        "connect-timeout" => {
            (http, "connect_timeout", Yaml::millis(millis(fixed).filter(|it| *it > 0)?))
        }
        "ipv4" | "ipv6" => (net, "dns", Yaml::map([("family", text(&name[2..]))])),
        "proxy" => {
            let url =
                if fixed.contains("://") { fixed.to_owned() } else { format!("http://{fixed}") };
            url::Url::parse(&url)
                .ok()
                .filter(|it| ["http", "socks5"].contains(&it.scheme()) && it.port().is_some())?;
            (net, "proxy", text(&crate::secrets::extract_from_text(files.test, &url).to_template()))
        }
        _ => return None,
    };
    files.test.share_setting(files.place, key, value, section);
    Some(key)
}
