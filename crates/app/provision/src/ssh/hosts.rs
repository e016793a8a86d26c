//! The values of `--hosts`.
//!
//! `ssh` inserts host and user names into shell commands, as for `ProxyCommand`. A [`Host`]
//! therefore has only characters that mean nothing to a shell, and cannot look like an option.

use std::collections::BTreeSet;
use std::net::Ipv6Addr;
use std::num::NonZeroU16;
use std::str::FromStr;
use std::{fmt, io};

/// A destination for `ssh`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Host {
    pub(super) user: Option<String>,
    /// A host name, an alias, or an IP address without brackets.
    pub(super) name: String,
    pub(super) port: Option<NonZeroU16>,
}

/// The hosts that share a manager.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Datacenter {
    /// Name of the datacenter in tests and reports.
    pub name: String,
    /// Its hosts, each of which runs one worker.
    pub hosts: Vec<Host>,
}

/// An invalid list of hosts.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum HostsError {
    #[error(
        "invalid host `{0}`; expected [USER@]HOST[:PORT], with names that have only letters, \
         digits, `.`, `_`, `+` and `-`, and do not start with `-`. For another name, define an \
         alias in your SSH configuration"
    )]
    Host(String),
    #[error("invalid datacenter `{0}`; use only letters, digits, `-`, `_` and `.`")]
    Datacenter(String),
    #[error("the host {0} is listed twice; each host runs one worker, which uses all its cores")]
    Duplicate(Host),
    #[error("{0} has no hosts")]
    EmptyFile(String),
    #[error("cannot read {path}: {source}")]
    File { path: String, source: io::Error },
    #[error("{path}:{line}: {source}")]
    Line { path: String, line: usize, source: Box<HostsError> },
}

impl FromStr for Host {
    type Err = HostsError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        parse_destination(text).ok_or_else(|| HostsError::Host(text.to_owned()))
    }
}

/// The name of the host's worker.
impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(user) = &self.user {
            write!(f, "{user}@")?;
        }
        match self.port {
            None => f.write_str(&self.name),
            Some(port) if self.name.contains(':') => write!(f, "[{}]:{port}", self.name),
            Some(port) => write!(f, "{}:{port}", self.name),
        }
    }
}

/// Reads all values of `--hosts`, including their files. Datacenters are returned in the order of
/// their first mention.
pub fn read_hosts(
    values: &[String],
    default_datacenter: &str,
) -> Result<Vec<Datacenter>, HostsError> {
    let mut groups = Vec::new();
    for value in values {
        groups.extend(match value.strip_prefix('@') {
            Some(path) => read_file(path, default_datacenter)?,
            None => parse_hosts(value, default_datacenter)?,
        });
    }

    let mut seen = BTreeSet::new();
    if let Some(host) =
        groups.iter().flat_map(|group| &group.hosts).find(|host| !seen.insert(*host))
    {
        return Err(HostsError::Duplicate(host.clone()));
    }

    let mut datacenters: Vec<Datacenter> = Vec::new();
    for group in groups {
        match datacenters.iter_mut().find(|datacenter| datacenter.name == group.name) {
            Some(datacenter) => datacenter.hosts.extend(group.hosts),
            None => datacenters.push(group),
        }
    }
    Ok(datacenters)
}

/// Parses `[DATACENTER=]HOST,…`. A datacenter applies to all hosts up to the next datacenter.
pub fn parse_hosts(list: &str, default_datacenter: &str) -> Result<Vec<Datacenter>, HostsError> {
    let mut groups: Vec<Datacenter> = Vec::new();
    for entry in list.split(',').map(str::trim) {
        if !entry.contains('=')
            && let Some(current) = groups.last_mut()
        {
            current.hosts.push(entry.parse()?);
            continue;
        }

        let (name, host) = entry.split_once('=').unwrap_or((default_datacenter, entry));
        let name = name.trim();
        // An option, such as `-oUser=root`, has the same shape as a datacenter with a host.
        if name.starts_with('-') {
            return Err(HostsError::Host(entry.to_owned()));
        }
        if !is_plain(name, "") {
            return Err(HostsError::Datacenter(name.to_owned()));
        }
        groups.push(Datacenter { name: name.to_owned(), hosts: vec![host.trim().parse()?] });
    }
    Ok(groups)
}

fn read_file(path: &str, default_datacenter: &str) -> Result<Vec<Datacenter>, HostsError> {
    let text = hyperscale_system::files::open_input(path)
        .and_then(hyperscale_charset::read_from)
        .map_err(|source| HostsError::File { path: path.to_owned(), source })?;

    let mut groups = Vec::new();
    for (line, content) in (1..).zip(text.lines()) {
        let list = content.split('#').next().unwrap_or_default().trim();
        if !list.is_empty() {
            let at_line =
                |error| HostsError::Line { path: path.to_owned(), line, source: Box::new(error) };
            groups.extend(parse_hosts(list, default_datacenter).map_err(at_line)?);
        }
    }

    if groups.is_empty() { Err(HostsError::EmptyFile(path.to_owned())) } else { Ok(groups) }
}

fn parse_destination(text: &str) -> Option<Host> {
    let text = text.strip_prefix("ssh://").map_or(text, |rest| rest.trim_end_matches('/'));
    // The users of a directory service have names such as `ann@example.com`.
    let (user, address) = match text.rsplit_once('@') {
        Some((user, address)) if is_plain(user, "+@") => (Some(user.to_owned()), address),
        Some(_) => return None,
        None => (None, text),
    };

    let (name, port) = match address.rsplit_once(':') {
        Some((name, port)) if name.ends_with(']') || !name.contains(':') => {
            (name, Some(port.parse().ok()?))
        }
        _ => (address, None),
    };
    let name = name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(name);

    let is_valid = is_plain(name, "+") || name.parse::<Ipv6Addr>().is_ok();
    is_valid.then(|| Host { user, name: name.to_owned(), port })
}

fn is_plain(name: &str, also_allowed: &str) -> bool {
    let is_allowed =
        |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c) || also_allowed.contains(c);
    !name.is_empty() && !name.starts_with(['-', '@']) && name.chars().all(is_allowed)
}

#[cfg(test)]
mod tests;
