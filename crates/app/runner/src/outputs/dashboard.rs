//! `--out k6-web-dashboard`: our live page and our HTML report, with k6's settings.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, ToSocketAddrs as _};
use std::num::ParseIntError;

use hyperscale_client::Api;
use hyperscale_model::JobId;
use hyperscale_outputs::{SettingsError, Variables};

use crate::browser;
use crate::frontend::{program, say};

pub(crate) const KIND: &str = "k6-web-dashboard";

const DEFAULT_HOST: &str = "127.0.0.1";
const DEFAULT_PORT: &str = "5665";

const PREFIX: &str = "K6_WEB_DASHBOARD_";
const PARAMETERS: [&str; 9] =
    ["host", "port", "open", "export", "report", "record", "period", "tag", "tags"];

/// The address of a live page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Page {
    address: SocketAddr,
    opens_browser: bool,
}

/// The outputs that the settings of the dashboard ask for.
pub(crate) struct Dashboard {
    pub(crate) page: Option<Page>,
    pub(crate) report_path: Option<String>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum DashboardError {
    #[error("the report cannot be compressed; name a file without `.gz`")]
    CompressedReport,
    #[error(transparent)]
    Setting(#[from] SettingsError),
    #[error("invalid port `{port}`: {source}")]
    Port { port: String, source: ParseIntError },
    #[error("cannot listen on {host}:{port}: {source}")]
    Listen { host: String, port: u16, source: io::Error },
}

/// Reads the argument, such as `port=5665&open`, and the environment variables that it overrides.
/// `variables` tracks which names are read, and collects warnings for the caller to print.
pub(crate) fn parse(
    argument: &str,
    variables: &mut Variables,
) -> Result<Dashboard, DashboardError> {
    override_variables(argument, variables);
    warn_of_ignored_settings(variables);

    // Both names are read, so that neither is reported as unknown.
    let report_path = variables.text(&variable("export")).or(variables.text(&variable("report")));
    if report_path.as_ref().is_some_and(|path| path.ends_with(".gz")) {
        return Err(DashboardError::CompressedReport);
    }

    let host = variables.text(&variable("host")).unwrap_or_else(|| DEFAULT_HOST.to_owned());
    let port = variables.text(&variable("port")).unwrap_or_else(|| DEFAULT_PORT.to_owned());
    let opens_browser = variables.flag(&variable("open"))?;
    variables.warn_of_unread(PREFIX);

    // As in k6, a negative port turns the live page off.
    if port.parse::<i64>().is_ok_and(|port| port < 0) {
        return Ok(Dashboard { page: None, report_path });
    }
    let port = port.parse().map_err(|source| DashboardError::Port { port, source })?;
    let address = usable_address(&host, port).map_err(|source| DashboardError::Listen {
        host,
        port,
        source,
    })?;
    Ok(Dashboard { page: Some(Page { address, opens_browser }), report_path })
}

/// Returns the name of the environment variable for a parameter.
fn variable(parameter: &str) -> String {
    format!("{PREFIX}{}", parameter.to_ascii_uppercase())
}

/// As in k6, a parameter that is unknown or empty does not stop the test.
fn override_variables(argument: &str, variables: &mut Variables) {
    for (name, value) in url::form_urlencoded::parse(argument.as_bytes()) {
        match (&*name, &*value) {
            (name, _) if !PARAMETERS.contains(&name) => variables.warn(format!(
                "the dashboard ignores the parameter `{name}`; expected one of: {}",
                PARAMETERS.join(", ")
            )),
            ("open", "") => variables.set(&variable("open"), "true"),
            (_, "") => {}
            ("report", path) => variables.set(&variable("export"), path),
            (name, value) => variables.set(&variable(name), value),
        }
    }
}

fn warn_of_ignored_settings(variables: &mut Variables) {
    variables.warn_if_set(&variable("period"), "the page shows every second");
    variables.warn_if_set(&variable("record"), "use K6_WEB_DASHBOARD_EXPORT, or --out k6-json");
    for name in ["tag", "tags"] {
        variables.warn_if_set(&variable(name), "the page has its own filters");
    }
}

/// Finds an address that can be bound, preferring IPv4, so that a conflict shows before any load.
/// The page binds it again once the job is known.
fn usable_address(host: &str, port: u16) -> io::Result<SocketAddr> {
    let mut addresses: Vec<_> = (host, port).to_socket_addrs()?.collect();
    addresses.sort_by_key(SocketAddr::is_ipv6);
    let bound = TcpListener::bind(&addresses[..])?.local_addr()?;
    let address = SocketAddr::new(bound.ip(), port);
    hyperscale_system::socket::check_port_is_free(address)?;
    Ok(address)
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
            if self.opens_browser {
                browser::show(format!("http://{address}"));
            }
            (program().serve_live_page)(listener, api, job).await
        };
        if let Err(error) = served.await {
            say(&format!("warning: cannot serve the live page on {}: {error}", self.address));
        }
    }
}
