//! The addresses of this machine's network interfaces.

use std::io;
use std::net::Ipv4Addr;

/// The IPv4 addresses of the interfaces that are running, including loopback.
///
/// # Errors
///
/// If the system does not list its interfaces, as in some sandboxes.
#[cfg(unix)]
#[expect(unsafe_code, reason = "the standard library does not list interfaces")]
pub fn interface_addresses() -> io::Result<Vec<Ipv4Addr>> {
    let mut list: *mut libc::ifaddrs = std::ptr::null_mut();
    // SAFETY: the call only writes a pointer to `list`.
    if unsafe { libc::getifaddrs(&raw mut list) } != 0 {
        return Err(io::Error::last_os_error());
    }

    let mut addresses = Vec::new();
    let mut next = list;
    while !next.is_null() {
        // SAFETY: each entry is valid until the list is freed.
        let interface = unsafe { &*next };
        next = interface.ifa_next;

        // SAFETY: the address is null, or valid until the list is freed.
        let address = unsafe { interface.ifa_addr.as_ref() };
        let is_ipv4 = address.is_some_and(|address| i32::from(address.sa_family) == libc::AF_INET);
        let is_running = interface.ifa_flags & libc::IFF_RUNNING.cast_unsigned() != 0;
        if is_ipv4 && is_running {
            // SAFETY: an address of the family `AF_INET` is a `sockaddr_in`.
            let ipv4 = unsafe { interface.ifa_addr.cast::<libc::sockaddr_in>().read_unaligned() };
            addresses.push(Ipv4Addr::from(u32::from_be(ipv4.sin_addr.s_addr)));
        }
    }

    // SAFETY: `getifaddrs` has allocated the list, and no reference to it remains.
    unsafe { libc::freeifaddrs(list) };
    Ok(addresses)
}

/// The IPv4 addresses of the interfaces.
///
/// # Errors
///
/// Always. Only the nodes of a cluster need the addresses, and they do not run on Windows.
#[cfg(windows)]
pub fn interface_addresses() -> io::Result<Vec<Ipv4Addr>> {
    Err(io::ErrorKind::Unsupported.into())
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
