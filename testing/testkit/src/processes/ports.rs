//! Ports that no other test can take, in this process or in another.
//!
//! A process owns a block of ports for as long as it listens on the first of them, and hands out
//! each of the others once. All are below Linux's ephemeral range, so they stay free while a node
//! restarts.

use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

const PORTS: Range<u16> = 21_000..32_000;
const BLOCK: u16 = 50;

/// Unused loopback addresses that no other test gets.
pub fn free_addresses(count: usize) -> Vec<String> {
    static OWN: Mutex<Ports> = Mutex::new(Ports::NONE);
    let mut own = OWN.lock().unwrap_or_else(PoisonError::into_inner);
    (0..count).map(|_| format!("127.0.0.1:{}", own.take())).collect()
}

struct Ports {
    blocks: Vec<TcpListener>,
    left: Range<u16>,
}

impl Ports {
    const NONE: Self = Self { blocks: Vec::new(), left: 0..0 };

    fn take(&mut self) -> u16 {
        loop {
            if let Some(port) = self.left.find(|port| is_free(*port)) {
                return port;
            }
            let claim =
                |first| Some((first, TcpListener::bind((Ipv4Addr::LOCALHOST, first)).ok()?));
            let (first, block) =
                PORTS.step_by(BLOCK.into()).find_map(claim).expect("all blocks of ports are taken");
            self.blocks.push(block);
            self.left = first + 1..first + BLOCK;
        }
    }
}

/// Whether no other program listens there. The probe itself does not listen, because a child that
/// another test is just starting holds a copy of it for a moment.
#[cfg(unix)]
fn is_free(port: u16) -> bool {
    use std::net::SocketAddrV4;

    use rustix::net::{AddressFamily, SocketType, bind, socket, sockopt};

    let probe = socket(AddressFamily::INET, SocketType::STREAM, None).unwrap();
    rustix::io::fcntl_setfd(&probe, rustix::io::FdFlags::CLOEXEC).unwrap();
    sockopt::set_socket_reuseaddr(&probe, true).unwrap();
    bind(&probe, &SocketAddrV4::new(Ipv4Addr::LOCALHOST, port)).is_ok()
}

/// On Windows, children get no copy of a socket, and `SO_REUSEADDR` would take a port that is in use.
#[cfg(windows)]
fn is_free(port: u16) -> bool {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn two_owners_never_get_the_same_port_and_none_gets_one_that_is_in_use() {
        let mut owners = [Ports::NONE, Ports::NONE];
        let busy = owners[0].take() + 1;
        let _listener = TcpListener::bind((Ipv4Addr::LOCALHOST, busy));

        let ports: BTreeSet<u16> = (0..300).map(|turn| owners[turn % 2].take()).collect();

        assert_eq!(ports.len(), 300);
        assert!(!ports.contains(&busy));
    }
}
