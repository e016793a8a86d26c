//! The addresses of this machine's network interfaces.

use std::io;
use std::net::{IpAddr, Ipv4Addr};

/// The IPv4 addresses of the interfaces that are running, including loopback.
///
/// # Errors
///
/// If the system does not list its interfaces, as in some sandboxes.
pub fn interface_addresses() -> io::Result<Vec<Ipv4Addr>> {
    let mut addresses = Vec::new();
    for interface in if_addrs::get_if_addrs()? {
        if interface.is_oper_up()
            && let IpAddr::V4(address) = interface.ip()
        {
            addresses.push(address);
        }
    }
    Ok(addresses)
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use super::*;

    #[test]
    fn loopback_is_among_the_addresses() {
        assert!(interface_addresses().unwrap().contains(&Ipv4Addr::LOCALHOST));
    }
}
