//! `--out k6-web-dashboard`: our live page and our HTML report, with k6's settings.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, ToSocketAddrs as _};

use hyperscale_client::Api;
use hyperscale_model::JobId;
use hyperscale_outputs::Variables;

use crate::console::print::say;
use crate::system::browser;

pub(crate) const KIND: &str = "k6-web-dashboard";

const PREFIX: &str = "K6_WEB_DASHBOARD_";
const PARAMETERS: [&str; 9] =
    ["host", "port", "open", "export", "report", "record", "period", "tag", "tags"];

/// The address of a live page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Page {
    address: SocketAddr,
    opens: bool,
}

/// Reads the argument, such as `port=5665&open`, and the variables. Returns the page unless its
/// port is negative, and the path of the report if one is wanted.
pub(crate) fn parse(
    argument: &str,
    variables: &mut Variables,
) -> Result<(Option<Page>, Option<String>), String> {
    let variable = |name: &str| format!("{PREFIX}{}", name.to_ascii_uppercase());
    for (name, value) in url::form_urlencoded::parse(argument.as_bytes()) {
        match (&*name, &*value) {
            ("open", "") => variables.set(&variable("open"), "true"),
            ("report", path) => variables.set(&variable("export"), path),
            (name, value) if PARAMETERS.contains(&name) => variables.set(&variable(name), value),
            (name, _) => {
                let known = PARAMETERS.join(", ");
                return Err(format!("unknown parameter `{name}`; expected one of: {known}"));
            }
        }
    }
    variables.warn_if_set(&variable("period"), "the page shows every second");
    variables.warn_if_set(&variable("record"), "use K6_WEB_DASHBOARD_EXPORT, or --out k6-json");
    for name in ["tag", "tags"] {
        variables.warn_if_set(&variable(name), "the page has its own filters");
    }
    let report = variables.text(&variable("export")).or(variables.text(&variable("report")));
    if report.as_ref().is_some_and(|path| path.ends_with(".gz")) {
        return Err("the report cannot be compressed; name a file without `.gz`".to_owned());
    }
    let (host, port) = (variables.text(&variable("host")), variables.text(&variable("port")));
    let opens = variables.flag(&variable("open")).map_err(|error| error.to_string())?;
    variables.warn_of_unread(PREFIX);
    let port = port.as_deref().unwrap_or("5665");
    if port.parse::<i64>().is_ok_and(|port| port < 0) {
        return Ok((None, report));
    }
    let port: u16 = port.parse().map_err(|error| format!("invalid port `{port}`: {error}"))?;
    let host = host.as_deref().unwrap_or("127.0.0.1");
    let cannot = |error| format!("cannot listen on {host}:{port}: {error}");
    // Check the address before any load. The page binds it again once the job is known.
    let mut addresses: Vec<_> = (host, port).to_socket_addrs().map_err(cannot)?.collect();
    addresses.sort_by_key(SocketAddr::is_ipv6);
    let bound = TcpListener::bind(&addresses[..]).and_then(|listener| listener.local_addr());
    let address = SocketAddr::new(bound.map_err(cannot)?.ip(), port);
    Ok((Some(Page { address, opens }), report))
}

impl Page {
    /// Serves the page for as long as this process runs. A failure does not end the job.
    pub(crate) async fn serve(self, api: Api, job: JobId) {
        let served = async {
            let listener = tokio::net::TcpListener::bind(self.address).await?;
            let mut address = listener.local_addr()?;
            if !address.ip().is_loopback() {
                say("warning: the live page needs no token, and other machines can reach it");
            }
            if address.ip().is_unspecified() {
                address.set_ip(IpAddr::V4(Ipv4Addr::LOCALHOST));
            }
            say(&format!("web dashboard: http://{address}"));
            if self.opens {
                browser::show(format!("http://{address}"));
            }
            hyperscale_api_server::mirror(api, job, listener).await
        };
        if let Err(error) = served.await {
            say(&format!("warning: cannot serve the live page on {}: {error}", self.address));
        }
    }
}
