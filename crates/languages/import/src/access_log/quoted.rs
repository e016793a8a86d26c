//! Parses the formats that have the request line in quotes.
//!
//! Each parser starts at the request and reads outward. It therefore needs no list of the prefixes
//! that kubectl, Docker Compose, stern, syslog, and other tools put before a line.

use super::client::{Client, ip_after_labels, parse_ip};
use super::entry::{Entry, LineError, LoggedRequest, host_name, is_method};
use super::time::Timestamp;

/// A line, divided at one of its fields.
struct Around<'a, T> {
    before: &'a str,
    field: T,
    after: &'a str,
}

/// A line, divided at its request. The quotes around the request belong to none of the parts.
type QuotedLine<'a> = Around<'a, &'a str>;

/// Returns `None` if the line has no request in quotes.
pub(super) fn parse(text: &str) -> Option<Result<Entry, LineError>> {
    let line = find_request(text)?;
    if line.before.ends_with("request: ") && line.after.chars().next().is_none_or(|c| c == ',') {
        // nginx's error log repeats a request that also has a line in the access log.
        return None;
    }
    if line.before.ends_with('"') && line.after.starts_with('"') {
        // An export as CSV has doubled all quotes.
        return parse(&text.replace("\"\"", "\""));
    }

    // The common format requires the fewest columns, so it is tried last.
    let entry = if let Some(time) = find_bracketed_time(line.before) {
        let proxy_entry = haproxy(&line, &time).or_else(|| envoy(&line, &time));
        proxy_entry.map_or_else(|| common(&line, time.before, time.field), Ok)
    } else {
        aws_load_balancer(&line).map_or_else(|| with_bare_time(&line), Ok)
    };
    Some(entry)
}

/// Splits a text at white space, and at the characters with which collectors attach a line.
fn words(text: &str) -> impl DoubleEndedIterator<Item = &str> {
    text.split([' ', '\t', '"', '=', '|']).filter(|word| !word.is_empty())
}

fn find_request(text: &str) -> Option<QuotedLine<'_>> {
    let opening = text.match_indices('"').map(|(at, _)| at).find(|at| {
        let quoted = text[at + 1..].split('"').next().unwrap_or_default();
        quoted.split_once(' ').is_some_and(|(method, _)| is_method(method))
    })?;

    let rest = &text[opening + 1..];
    let closing = rest.match_indices('"').map(|(at, _)| at).find(|&at| {
        let ends_field = rest[at + 1..].chars().next().is_none_or(|next| " \t\",".contains(next));
        ends_field && !rest[..at].ends_with('\\')
    })?;
    Some(Around { before: &text[..opening], field: &rest[..closing], after: &rest[closing + 1..] })
}

/// Finds the last time in brackets. Any earlier time is that of a collector.
fn find_bracketed_time(text: &str) -> Option<Around<'_, Timestamp>> {
    text.rmatch_indices('[').find_map(|(at, _)| {
        let rest = &text[at + 1..];
        let (inside, after) = rest.split_at(rest.find(['[', ']'])?);
        let field = Timestamp::parse(inside)
            .or_else(|| Timestamp::parse_number(inside).filter(Timestamp::is_date))?;
        Some(Around { before: &text[..at], field, after: after.strip_prefix(']')? })
    })
}

fn quoted_values(text: &str) -> impl Iterator<Item = &str> {
    text.split('"').skip(1).step_by(2)
}

/// Parses `HOST:PORT ADDRESS - USER [TIME] "REQUEST" STATUS BYTES "REFERRER" "AGENT"`, in which
/// only the time, the request, and the status are required. `head` is the text before the time.
fn common(line: &QuotedLine<'_>, head: &str, time: Timestamp) -> Result<Entry, LineError> {
    let mut request = LoggedRequest::parse(line.field).ok_or(LineError::UnknownFormat)?;
    let status = status_of(line).ok_or(LineError::NoStatus)?;
    let agent = quoted_values(line.after).nth(1).unwrap_or_default();

    let client = match head.trim_end().rsplit_once(" - ") {
        Some((start, user)) => {
            request.host = words(start).nth_back(1).and_then(virtual_host);

            // A server can log the client's host name or a hash in place of its address.
            let name = words(start).next_back().and_then(|word| word.rsplit(':').next());
            let addresses = last_addresses(start, 1);
            Client::new(addresses.as_deref().or(name).unwrap_or_default(), user, agent)
        }
        None => Client::new(&last_addresses(head, 2).unwrap_or_default(), "", agent),
    };
    Ok(Entry { format: "common or combined", time, client, request, status: Some(status) })
}

/// Parses a line whose time has no brackets. For a server that logs no time, such as Uvicorn, it
/// uses the time that `kubectl logs --timestamps` adds.
fn with_bare_time(line: &QuotedLine<'_>) -> Result<Entry, LineError> {
    let time = words(line.before).rev().find_map(Timestamp::parse).ok_or(LineError::NoTime)?;
    let address = words(line.before).rfind(|word| ip_after_labels(word).is_some());
    common(line, address.unwrap_or_default(), time)
}

fn status_of(line: &QuotedLine<'_>) -> Option<u16> {
    words(line.after).next()?.parse().ok()
}

/// Returns the IP addresses at the end of a text, after which `others_max` words may follow.
/// Custom formats log a client and its proxy in either order, so both are part of the result.
fn last_addresses(text: &str, others_max: usize) -> Option<String> {
    let mut backward = words(text).rev();
    let last = backward.by_ref().take(others_max + 1).find_map(ip_after_labels)?;

    let mut addresses = last.to_string();
    for ip in backward.take_while(|word| virtual_host(word).is_none()).map_while(ip_after_labels) {
        addresses += &format!(" {ip}");
    }
    Some(addresses)
}

/// Returns the host in the `HOST:PORT` with which Apache's `vhost_combined` starts.
fn virtual_host(word: &str) -> Option<String> {
    let (start, port) = word.rsplit_once(':')?;
    let name = start.rsplit(':').next()?;
    let (_, ending) = name.rsplit_once('.')?;

    let is_host = ending.starts_with(char::is_alphabetic) || parse_ip(name).is_some();
    if is_host && port.parse::<u16>().is_ok() { host_name(name) } else { None }
}

/// Parses `ADDRESS:PORT [TIME] FRONTEND BACKEND/SERVER 0/0/1/2/3 STATUS … "REQUEST"`.
fn haproxy(line: &QuotedLine<'_>, time: &Around<'_, Timestamp>) -> Option<Entry> {
    let columns: Vec<&str> = words(time.after).take(4).collect();
    let [_frontend, _backend, timers, status] = columns[..] else { return None };
    if timers.split('/').count() != 5 {
        return None;
    }

    let (address, _port) = words(time.before).next_back()?.rsplit_once(':')?;
    Some(Entry {
        format: "HAProxy",
        time: time.field,
        client: Client::new(&last_addresses(address, 0).unwrap_or_default(), "", ""),
        request: LoggedRequest::parse(line.field)?.without_origin(),
        // The status is -1 if there was no response.
        status: Some(status.parse().unwrap_or(0)),
    })
}

/// Parses `[TIME] "REQUEST" STATUS FLAGS … "FORWARDED-FOR" "AGENT" "ID" "HOST" "UPSTREAM"`. Returns
/// `None` for a line in another format.
fn envoy(line: &QuotedLine<'_>, time: &Around<'_, Timestamp>) -> Option<Entry> {
    let columns: Vec<&str> = words(line.after.split('"').next()?).take(4).collect();
    let [_status, flags, bytes_or_details, _] = columns[..] else { return None };
    // The common format has the size of the response in this column.
    if flags.parse::<u64>().is_ok() {
        return None;
    }

    // Istio adds details and a quoted failure reason after the flags, and addresses at the end.
    let is_istio = bytes_or_details.parse::<u64>().is_err();
    let values: Vec<&str> = quoted_values(line.after).skip(usize::from(is_istio)).take(5).collect();
    let [forwarded_for, agent, _id, host, _upstream] = values[..] else { return None };
    // After the last quote, Istio logs the upstream cluster, two local addresses, and the peer.
    let peer = line.after.rsplit('"').next()?.split_whitespace().nth(3);
    // `Client::new` takes the first address of a list, and drops any port.
    let address = match peer {
        Some(peer) if is_istio && forwarded_for == "-" => peer,
        _ => forwarded_for,
    };

    Some(Entry {
        format: "Envoy",
        time: time.field,
        // Equal clients share a session in a replay. This format has no user name.
        client: Client::new(address, "", agent),
        request: LoggedRequest { host: host_name(host), ..LoggedRequest::parse(line.field)? },
        status: Some(status_of(line)?),
    })
}

/// Parses `TIME NAME ADDRESS:PORT BACKEND 0.1 0.2 0.3 STATUS STATUS BYTES BYTES "REQUEST" "AGENT"`,
/// which application load balancers and classic ones have in common.
fn aws_load_balancer(line: &QuotedLine<'_>) -> Option<Entry> {
    let columns: Vec<&str> = words(line.before).collect();
    let [.., time, _name, client, _backend, _, _, _, status, _, _, _] = columns[..] else {
        return None;
    };
    let address = parse_ip(client.rsplit_once(':')?.0)?;

    // The time can be the first column, to which grep joins a file name.
    let date_start = time.rfind('T')?.checked_sub("2026-05-01".len())?;
    let logged_at = Timestamp::parse(time.get(date_start..)?)?;
    // An ALB logs the time of the response first, and that of the request in a later column.
    let received_at = line.after.split('"').step_by(2).flat_map(words).find_map(Timestamp::parse);

    let agent = quoted_values(line.after).next().unwrap_or_default();
    Some(Entry {
        format: "AWS load balancer",
        time: received_at.unwrap_or(logged_at),
        client: Client::new(&address.to_string(), "", agent),
        request: LoggedRequest::parse(line.field)?.without_origin(),
        // The status is a hyphen if there was no response.
        status: Some(status.parse().unwrap_or(0)),
    })
}
