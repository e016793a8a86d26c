//! The address at which other nodes reach this one.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use tokio::net::UdpSocket;
use tokio::sync::watch;

use crate::NodeConfig;
use crate::discovery::lookup::check_syntax;
use crate::discovery::polling::{POLL_SOON, pause};
use crate::discovery::seeds;
use crate::discovery::voter_list::is_own_name;
use crate::error::{NodeError, io_error};
use crate::telemetry::observe::{Component, Observer};

/// An address in TEST-NET-1 (RFC 5737), which selects the default route.
const ANYWHERE: &str = "192.0.2.1:9";

/// Refuses an advertised address that is neither `IP:PORT` nor `NAME:PORT`.
pub(crate) fn check(advertised: &str) -> Result<(), NodeError> {
    let is_name = |host: &str| {
        !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
    };
    let parts = advertised.rsplit_once(':');
    let is_named = parts.is_some_and(|(host, port)| is_name(host) && port.parse::<u16>().is_ok());
    if is_named || advertised.parse::<SocketAddr>().is_ok() {
        return Ok(());
    }

    let reason = match check_syntax(advertised) {
        Err(error) => error.to_string(),
        Ok(()) => "expected HOST:PORT, such as 10.0.0.5:7700".to_owned(),
    };
    Err(NodeError::Config(format!("invalid address `{advertised}` for `--advertise`: {reason}")))
}

/// The address at which others reach a socket bound to `bound`. An advertised name is resolved
/// repeatedly: at startup it may be unknown, or still point to the address before the restart.
pub(crate) async fn follow(
    config: &NodeConfig,
    mut bound: SocketAddr,
    observer: &Arc<Observer>,
) -> watch::Receiver<SocketAddr> {
    if let Some(Ok(address)) = config.advertise.as_deref().map(str::parse) {
        return fixed_address(address);
    }

    // Other nodes cannot dial a wildcard address, so the route to them selects an interface.
    if bound.ip().is_unspecified() {
        let has_others = config.other_nodes().next().is_some();
        // The node's own name may resolve to loopback, as in Debian's `/etc/hosts`.
        let others = config.other_nodes().filter(|other| !is_own_name(config, other));
        bound.set_ip(own_ip(others.map(String::as_str), has_others.then_some(ANYWHERE)).await);
    }

    let Some(name) = config.advertise.clone() else { return fixed_address(bound) };
    let (sender, own_address) = watch::channel(resolve_name(&name, bound, observer).await);
    tokio::task::spawn_local(follow_name(name, sender, Arc::clone(observer)));
    own_address
}

/// The address at which a cluster will reach a machine that is about to join it through `seeds`.
///
/// # Errors
///
/// If `advertised` is invalid, or does not resolve.
pub async fn address_for_joining(
    listen: SocketAddr,
    advertised: Option<&str>,
    seeds: &[String],
) -> Result<SocketAddr, NodeError> {
    let mut address = listen;
    if listen.ip().is_unspecified() {
        address.set_ip(own_ip(seeds.iter().map(String::as_str), Some(ANYWHERE)).await);
    }
    let Some(advertised) = advertised else { return Ok(address) };

    check(advertised)?;
    let found = seeds::resolve(advertised).await;
    let found = found.map_err(io_error(&format!("cannot resolve `--advertise {advertised}`")))?;
    Ok(choose(&found, address))
}

/// A channel whose address never changes.
fn fixed_address(address: SocketAddr) -> watch::Receiver<SocketAddr> {
    let (_sender, receiver) = watch::channel(address);
    receiver
}

/// Resolves the advertised name periodically, and publishes each change of its address.
async fn follow_name(name: String, sender: watch::Sender<SocketAddr>, observer: Arc<Observer>) {
    loop {
        pause(POLL_SOON).await;

        let current = *sender.borrow();
        let address = resolve_name(&name, current, &observer).await;
        if address != current {
            tracing::info!(%address, "advertised address changed");
            sender.send_replace(address);
        }
    }
}

/// The address of the advertised name, or `current` if the name does not resolve.
async fn resolve_name(name: &str, current: SocketAddr, observer: &Observer) -> SocketAddr {
    match seeds::resolve(name).await {
        Ok(found) => choose(&found, current),
        Err(error) => {
            if let Some(held_back) = observer.record_error(Component::Link, "no own address", "") {
                tracing::warn!(name, %error, held_back, "advertised name not resolved, retrying");
            }
            current
        }
    }
}

/// Chooses among the addresses of a name: preferably the current IP, or else one of its family.
fn choose(found: &BTreeSet<SocketAddr>, current: SocketAddr) -> SocketAddr {
    let distance = |address: &SocketAddr| {
        let has_other_ip = address.ip() != current.ip();
        let has_other_family = address.is_ipv4() != current.is_ipv4();
        (has_other_ip, has_other_family)
    };
    found.iter().copied().min_by_key(distance).unwrap_or(current)
}

/// The source address of the route to the first peer that is not on loopback. If no peer has a
/// route, the route to `otherwise` decides. In all other cases, the result is a loopback address.
async fn own_ip(peers: impl Iterator<Item = &str>, otherwise: Option<&str>) -> IpAddr {
    let mut loopback = None;
    for other in peers {
        match source_ip(other).await {
            Ok(ip) if ip.is_loopback() => loopback = Some(ip),
            Ok(ip) => return ip,
            Err(error) => tracing::debug!(%error, other, "no route to the peer yet"),
        }
    }

    if loopback.is_none()
        && let Some(other) = otherwise
    {
        match source_ip(other).await {
            Ok(ip) => return ip,
            Err(error) => tracing::debug!(%error, "no default route"),
        }
    }
    loopback.unwrap_or(Ipv4Addr::LOCALHOST.into())
}

/// The source address of the route to `other`. No packet is sent.
async fn source_ip(other: &str) -> std::io::Result<IpAddr> {
    let addresses = seeds::resolve(other).await?;
    let Some(address) = addresses.first() else {
        return Err(std::io::Error::other("it has no address"));
    };

    let socket = UdpSocket::bind(if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).await?;
    socket.connect(address).await?;
    Ok(socket.local_addr()?.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_unresolvable_first_peer_does_not_prevent_gossip() {
        let (unresolvable, here) = ("no-such-host.invalid:1", "127.0.0.1:1");
        let ip = async |peers: &[&str], otherwise| own_ip(peers.iter().copied(), otherwise).await;

        assert_eq!(ip(&[unresolvable, here], Some(ANYWHERE)).await, Ipv4Addr::LOCALHOST);
        let any = ip(&[unresolvable], Some(ANYWHERE)).await;
        assert!(!any.is_unspecified(), "by its default route, or itself");
        assert_eq!(ip(&[], None).await, Ipv4Addr::LOCALHOST, "there are no peers");
    }

    #[test]
    fn an_advertised_address_is_a_host_and_a_port() {
        for good in ["10.0.0.5:7700", "[::1]:7700", "m-0.m:7700"] {
            check(good).unwrap();
        }
        for bad in ["m-0.m", ":7700", "m:port", "m:70000", "http://m:7700", "@file:1"] {
            assert!(check(bad).is_err(), "{bad}");
        }
        assert!(check("m-0.m").unwrap_err().to_string().contains("has no port"));
    }

    #[test]
    fn of_several_addresses_the_current_one_stays() {
        let at = |text: &str| text.parse::<SocketAddr>().unwrap();
        let found = [at("127.0.0.2:1"), at("127.0.0.3:1"), at("[::1]:1")].into();

        assert_eq!(choose(&found, at("127.0.0.3:9")), at("127.0.0.3:1"));
        assert_eq!(choose(&found, at("127.0.0.9:9")), at("127.0.0.2:1"));
        assert_eq!(choose(&found, at("[::2]:9")), at("[::1]:1"));
    }
}
