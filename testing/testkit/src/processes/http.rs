//! A minimal HTTP client for the product's own API and targets.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::Value;

use crate::{WITHIN, authorization_line};

/// The JSON body of a GET request; `None` unless the API responds with status 200.
pub fn get_json(api: &str, path: &str) -> Option<Value> {
    let (status, body) = try_http(api, "GET", path, &[], "").ok()?;
    serde_json::from_str(&body).ok().filter(|_| status == 200)
}

/// Sends one request over a new connection, and returns the status and the body. Unless `headers`
/// has an `authorization`, the request has the local token of the address.
#[track_caller]
pub fn http(
    address: &str,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> (u16, String) {
    try_http(address, method, path, headers, body).unwrap()
}

/// Like [`http()`], for a server that may be down.
///
/// # Errors
///
/// If the connection fails.
pub fn try_http(
    address: &str,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> std::io::Result<(u16, String)> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(WITHIN))?;
    let length = body.len();
    // Send the request in one write. During a connection flood, the API has received requests
    // without their first segment, possibly because of SYN cookies.
    let mut request = format!(
        "{method} {path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\
         content-type: application/json\r\ncontent-length: {length}\r\n"
    );
    if headers.iter().all(|(name, _)| *name != "authorization") {
        request += &authorization_line(address);
    }
    for (name, value) in headers {
        request += &format!("{name}: {value}\r\n");
    }
    request += &format!("\r\n{body}");
    stream.write_all(request.as_bytes())?;
    let mut response = Vec::new();
    stream.read_to_end(&mut response)?;
    let response = String::from_utf8_lossy(&response);
    let (head, body) = response.split_once("\r\n\r\n").unwrap_or((&response, ""));
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap_or(0);
    if head.to_ascii_lowercase().contains("transfer-encoding: chunked") {
        return Ok((status, unchunked(body)));
    }
    Ok((status, body.to_owned()))
}

fn unchunked(mut body: &str) -> String {
    let mut whole = String::new();
    while let Some((size, rest)) = body.split_once("\r\n") {
        let size = usize::from_str_radix(size, 16).unwrap_or(0).min(rest.len());
        if size == 0 {
            break;
        }
        whole.push_str(&rest[..size]);
        body = rest[size..].trim_start_matches("\r\n");
    }
    whole
}
