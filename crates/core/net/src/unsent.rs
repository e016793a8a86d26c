//! Failures caused by the load generator, which say nothing about the target.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use hyperscale_system::socket::{is_out_of_descriptors, is_out_of_ports, may_be_out_of_ports};
use rustix::io::Errno;
use tokio::net::TcpSocket;

/// Reasons why the generator could not send a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unsent {
    /// The worker's rules do not allow the target.
    Denied,
    /// The process or the system has no file descriptor left.
    NoDescriptors,
    /// No local port is free.
    NoPorts,
    /// The routing table of this machine has no route to the target.
    NoRoute,
    /// The target speaks only revisions of its protocol that the generator does not.
    NoSharedRevision,
}

impl Unsent {
    /// The exhausted resource, if any, behind an error in creating a socket or binding it to an
    /// ephemeral port.
    ///
    /// `EADDRNOTAVAIL` does not count here: it can mean that the machine lacks the local address.
    #[must_use]
    pub fn of_opening(error: &io::Error) -> Option<Self> {
        if is_out_of_descriptors(error) {
            return Some(Self::NoDescriptors);
        }
        is_out_of_ports(error).then_some(Self::NoPorts)
    }

    /// Like [`Self::of_opening`], for binding to `source`. Without a free port, macOS reports the
    /// same error as for an address that the machine lacks.
    pub(crate) fn of_binding(error: &io::Error, source: IpAddr) -> Option<Self> {
        if may_be_out_of_ports(error) {
            return is_local_address(source).then_some(Self::NoPorts);
        }
        Self::of_opening(error)
    }

    /// The cause of an error in connecting a UDP socket, which only consults the routing table.
    pub(crate) fn of_routing(error: &io::Error) -> Option<Self> {
        let errno = Errno::from_io_error(error)?;
        matches!(errno, Errno::NETUNREACH | Errno::HOSTUNREACH).then_some(Self::NoRoute)
    }

    /// The generator's problem, if any, behind an error in connecting to an address.
    pub(crate) fn of_connecting(error: &io::Error, to: SocketAddr) -> Option<Self> {
        if Self::of_routing(error).is_some() {
            // A dead host or a distant router causes the same errors, but only once a packet has
            // been sent. Those are failures of the target.
            let local_error = probe_route(to).err()?;
            return (local_error.raw_os_error() == error.raw_os_error()).then_some(Self::NoRoute);
        }

        if !may_be_out_of_ports(error) {
            return Self::of_opening(error);
        }
        // The error is the same if no local address fits, as for `::1` without IPv6. Connecting a
        // UDP socket selects a local address too, but needs no TCP port, and sends nothing.
        match probe_route(to) {
            Ok(()) => Some(Self::NoPorts),
            Err(error) => Self::of_opening(&error),
        }
    }

    /// The shortage behind a failed lookup. A resolver that cannot open its files or sockets may
    /// only report that the name is unknown.
    pub(crate) fn of_lookup(error: &io::Error) -> Option<Self> {
        let probe = || UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).err();
        Self::of_opening(error).or_else(|| Self::of_opening(&probe()?))
    }
}

/// TCP and UDP have separate ports, so one of them can be bound while the other has none left.
fn is_local_address(ip: IpAddr) -> bool {
    let address = SocketAddr::new(ip, 0);
    let socket = if ip.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
    socket.and_then(|socket| socket.bind(address)).is_ok() || UdpSocket::bind(address).is_ok()
}

/// Asks the system for a route and a local address to reach `to`, without sending a packet.
pub(crate) fn probe_route(to: SocketAddr) -> io::Result<()> {
    UdpSocket::bind((any_address(to), 0))?.connect(to)
}

/// The unspecified local address of the same family as `to`.
pub(crate) fn any_address(to: SocketAddr) -> IpAddr {
    match to {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(unix)]
    #[test]
    fn an_unavailable_source_lacks_ports_only_if_the_machine_has_the_address() {
        let error = Errno::ADDRNOTAVAIL.into();

        let local = Unsent::of_binding(&error, Ipv4Addr::LOCALHOST.into());
        let foreign = Unsent::of_binding(&error, Ipv4Addr::new(203, 0, 113, 77).into());

        assert_eq!((local, foreign), (Some(Unsent::NoPorts), None));
    }

    #[test]
    fn only_shortages_of_the_generator_are_unsent() {
        let to = SocketAddr::from((Ipv4Addr::LOCALHOST, 9));
        let (descriptors, ports) = (Some(Unsent::NoDescriptors), Some(Unsent::NoPorts));
        for (errno, opening, connecting) in [
            (Errno::MFILE, descriptors, descriptors),
            #[cfg(unix)]
            (Errno::NFILE, descriptors, descriptors),
            (Errno::ADDRINUSE, ports, ports),
            #[cfg(unix)]
            (Errno::ADDRNOTAVAIL, None, ports),
            #[cfg(windows)]
            (Errno::ADDRNOTAVAIL, None, None),
            #[cfg(windows)]
            (Errno::NOBUFS, ports, ports),
            (Errno::CONNREFUSED, None, None),
            // The address has a route, so these errors must have come from the network.
            (Errno::NETUNREACH, None, None),
            (Errno::HOSTUNREACH, None, None),
        ] {
            assert_eq!(Unsent::of_opening(&errno.into()), opening, "{errno}");
            assert_eq!(Unsent::of_connecting(&errno.into(), to), connecting, "{errno}");
        }
        assert_eq!(Unsent::of_lookup(&Errno::MFILE.into()), descriptors);
        assert_eq!(Unsent::of_lookup(&io::Error::other("unknown name")), None);
    }
}
