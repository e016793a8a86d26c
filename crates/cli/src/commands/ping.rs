//! `hyperscale ping`: sends one request with the code that sends load, and shows every detail.
//!
//! A failure names its phase: resolve, connect, tls, or exchange. A response with any status counts
//! as success.

mod hop;
mod http;
mod request;
mod step;
mod tls;

use std::time::{Duration, Instant};

use hyperscale_plan::redact_credentials;
use hyperscale_results::plain;
use hyperscale_runner::exit::{Exit, Failure};
use url::Url;

use self::hop::{Hop, PhaseError, hop_text};
use self::request::{PingRequest, first_request};
use crate::console::print::{print, print_json};
use crate::flags::values;

const REDIRECTS_MAX: usize = 10;

/// Flags of `ping`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale ping https://127.0.0.1:8443/ --insecure
  hyperscale ping http://127.0.0.1:8080/orders -m POST -b '{\"id\":1}' -H 'content-type: application/json'
  hyperscale ping http://127.0.0.1:8080/ --follow --output json
  hyperscale ping redis://127.0.0.1:6379   # also ws://, grpc://, postgres://, mqtt://, smtp://, …")]
pub(crate) struct PingArgs {
    /// URL to send the request to
    pub(crate) url: String,
    /// Request method
    #[arg(long, short = 'm', value_name = "METHOD", default_value = "GET")]
    pub(crate) method: String,
    /// Request header, such as 'accept: text/html'; repeatable
    #[arg(long = "header", short = 'H', value_name = "NAME: VALUE")]
    pub(crate) headers: Vec<String>,
    /// Request body, or @FILE to read it from
    #[arg(long, short = 'b', value_name = "TEXT|@FILE")]
    pub(crate) body: Option<String>,
    /// Skip TLS certificate verification
    #[arg(long, short_alias = 'k')]
    pub(crate) insecure: bool,
    /// Follow up to 10 redirects
    #[arg(long)]
    pub(crate) follow: bool,
    /// Timeout for each phase of the request, such as connecting
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = values::duration)]
    pub(crate) timeout: Duration,
    /// Output format: text or json
    #[arg(long, default_value = "text", value_parser = ["text", "json"])]
    pub(crate) output: String,
}

#[expect(clippy::disallowed_methods, reason = "phases are measured, and nothing decides by it")]
fn now() -> Instant {
    Instant::now()
}

pub(crate) async fn ping(args: PingArgs) -> Result<Exit, Failure> {
    let url = parse_url(&args)?;

    // The registry has every protocol except HTTP.
    let hops = if let Some(call) = hyperscale_protocols::ALL.ping(&url) {
        let call = call.map_err(|error| {
            Failure::new(Exit::Invalid, format!("{}://: {error}", url.scheme()))
        })?;
        let hop = step::ping(&url, call, &args).await;
        print_if_text(&args, &hop_text(&hop))?;
        vec![hop]
    } else {
        ping_http(first_request(url, &args)?, &args).await?
    };

    if args.output == "json" {
        print_json(&hops)?;
    }
    match hops.last().and_then(|hop| hop.failure.as_ref()) {
        None => Ok(Exit::Passed),
        Some(PhaseError { phase, why }) => {
            Err(Failure::new(Exit::NoResponse, format!("{phase} failed: {why}")))
        }
    }
}

/// Sends an HTTP request and follows its redirects. As text, each hop is printed when it ends.
async fn ping_http(mut request: PingRequest, args: &PingArgs) -> Result<Vec<Hop>, Failure> {
    let mut hops = Vec::new();
    loop {
        let mut hop = http::send(&request, args).await;
        let next_request =
            if args.follow { http::follow_redirect(&request, &mut hop) } else { None };
        print_if_text(args, &hop_text(&hop))?;
        hops.push(hop);

        let Some(next_request) = next_request else { return Ok(hops) };
        if hops.len() > REDIRECTS_MAX {
            let message = format!("there are more than {REDIRECTS_MAX} redirects");
            return Err(Failure::new(Exit::NoResponse, message));
        }
        print_if_text(args, "")?;
        request = next_request;
    }
}

fn print_if_text(args: &PingArgs, text: &str) -> Result<(), Failure> {
    if args.output == "text" { print(text) } else { Ok(()) }
}

/// Parses the URL argument, whose scheme is `http` by default.
fn parse_url(args: &PingArgs) -> Result<Url, Failure> {
    let text =
        if args.url.contains("://") { args.url.clone() } else { format!("http://{}", args.url) };
    let url = Url::parse(&text).map_err(|error| {
        Failure::caused(
            Exit::Invalid,
            &format!("invalid URL `{}`", redact_credentials(&args.url)),
            &error,
        )
    })?;

    if url.host_str().is_none_or(str::is_empty) {
        let message = format!("the URL `{}` has no host", redact_credentials(&args.url));
        return Err(Failure::new(Exit::Invalid, message));
    }
    Ok(url)
}

/// Returns a URL for display, with asterisks in place of its password.
fn mask_password(url: &Url) -> String {
    match url.password() {
        Some(password) => url.as_str().replacen(&format!(":{password}@"), ":********@", 1),
        None => url.to_string(),
    }
}

/// Removes control characters, so that a server's text cannot control the terminal.
fn plain_text(text: &str) -> String {
    plain(text).to_string()
}

#[cfg(test)]
mod tests;
