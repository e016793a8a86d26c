//! The kernel's record of when data has arrived on a TCP socket (`SO_TIMESTAMPNS`).
//!
//! Only Linux has it. Elsewhere, reads have no stamps, and sockets have no history.

use std::time::Duration;

pub use self::platform::{enable_stamps, history, monotonic_nanos, poll_read_stamped, wall_nanos};

/// The time of the wall clock, in nanoseconds since 1970.
pub type WallNanos = i64;

/// What the kernel has observed on a connection.
#[derive(Debug, Clone, Copy)]
pub struct History {
    /// The smoothed round trip. Until data is sent, it is the duration of the handshake.
    pub round_trip: Duration,
    /// The packets that this side has sent again, including the first one of the handshake.
    pub resent: u32,
    /// The packets that have arrived before an earlier one.
    pub reordered: u32,
}

#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "rustix has neither these options nor their control message")]
mod platform {
    use std::io;
    use std::mem::{MaybeUninit, offset_of};
    use std::os::fd::AsRawFd as _;
    use std::task::{Context, Poll, ready};
    use std::time::Duration;

    use tokio::io::{Interest, ReadBuf};
    use tokio::net::{TcpSocket, TcpStream};

    use super::{History, WallNanos};

    const NANOS_PER_SECOND: i64 = 1_000_000_000;

    /// Makes the kernel stamp the data that arrives on a socket. This needs no privileges.
    ///
    /// # Errors
    ///
    /// If a sandbox lacks the option.
    pub fn enable_stamps(socket: &TcpSocket) -> io::Result<()> {
        let on: libc::c_int = 1;
        // SAFETY: the pointer and the length describe `on`, which outlives the call.
        let status = unsafe {
            libc::setsockopt(
                socket.as_raw_fd(),
                libc::SOL_SOCKET,
                libc::SO_TIMESTAMPNS,
                (&raw const on).cast(),
                length_of::<libc::c_int>(),
            )
        };
        if status == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
    }

    /// Reads into `buffer`, and returns the stamp of the last packet that the read has taken. A
    /// read that need not wait takes nothing from the task's cooperative budget.
    #[inline]
    pub fn poll_read_stamped(
        stream: &mut TcpStream,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<Option<WallNanos>>> {
        loop {
            let mut read = None;
            let status = stream.try_io(Interest::READABLE, || {
                let room = buffer.remaining();
                let (length, stamp) = receive(stream, buffer)?;
                read = Some(stamp);
                // A short read has emptied the socket. Saying so saves the system call that would
                // find that out.
                if (1..room).contains(&length) {
                    Err(io::ErrorKind::WouldBlock.into())
                } else {
                    Ok(())
                }
            });

            if let Some(stamp) = read {
                return Poll::Ready(Ok(stamp));
            }
            if let Err(error) = status
                && error.kind() != io::ErrorKind::WouldBlock
            {
                return Poll::Ready(Err(error));
            }
            ready!(stream.poll_read_ready(cx))?;
        }
    }

    #[inline]
    fn receive(
        stream: &TcpStream,
        buffer: &mut ReadBuf<'_>,
    ) -> io::Result<(usize, Option<WallNanos>)> {
        // SAFETY: only the kernel writes to these bytes, and it leaves none of them uninitialized.
        let room = unsafe { buffer.unfilled_mut() };
        let mut part = libc::iovec { iov_base: room.as_mut_ptr().cast(), iov_len: room.len() };
        // This has the alignment of a header, and room for one with a time.
        let mut control = MaybeUninit::<[libc::cmsghdr; 3]>::uninit();

        // SAFETY: the struct has only integers and pointers, for which zeros are valid.
        let mut message: libc::msghdr = unsafe { std::mem::zeroed() };
        message.msg_iov = &raw mut part;
        message.msg_iovlen = 1;
        message.msg_control = control.as_mut_ptr().cast();
        message.msg_controllen = size_of_val(&control) as _;

        // SAFETY: `message` points only to buffers that outlive the call, and has their lengths.
        let length = unsafe { libc::recvmsg(stream.as_raw_fd(), &raw mut message, 0) };
        let Ok(length) = usize::try_from(length) else { return Err(io::Error::last_os_error()) };
        // SAFETY: the kernel has written this number of bytes.
        unsafe { buffer.assume_init(length) };
        buffer.advance(length);

        // SAFETY: the kernel has shortened `msg_controllen` to what it has written. The macro returns
        // null unless that is a whole header, and a header of this type is followed by its time.
        let time = unsafe {
            let header = libc::CMSG_FIRSTHDR(&raw const message);
            let is_stamp = !header.is_null() && (*header).cmsg_type == libc::SCM_TIMESTAMPNS;
            is_stamp.then(|| libc::CMSG_DATA(header).cast::<libc::timespec>().read_unaligned())
        };
        Ok((length, time.map(|time| nanos_of(time.tv_sec, time.tv_nsec))))
    }

    /// The present time of the clock that stamps packets.
    #[inline]
    #[must_use]
    pub fn wall_nanos() -> WallNanos {
        let time = rustix::time::clock_gettime(rustix::time::ClockId::Realtime);
        nanos_of(time.tv_sec, time.tv_nsec)
    }

    /// The present time of the clock that cannot be set, from an arbitrary start.
    #[inline]
    #[must_use]
    pub fn monotonic_nanos() -> i64 {
        let time = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
        nanos_of(time.tv_sec, time.tv_nsec)
    }

    #[inline]
    fn nanos_of(seconds: impl Into<i64>, nanos: impl Into<i64>) -> WallNanos {
        seconds.into() * NANOS_PER_SECOND + nanos.into()
    }

    /// Asks the kernel about a connection. The result is `None` before Linux 5.4.
    #[must_use]
    pub fn history(stream: &TcpStream) -> Option<History> {
        // SAFETY: the struct has only integers, for which zeros are valid.
        let mut info: libc::tcp_info = unsafe { std::mem::zeroed() };
        let mut length = length_of::<libc::tcp_info>();
        // SAFETY: the pointer and the length describe `info`, which outlives the call.
        let status = unsafe {
            libc::getsockopt(
                stream.as_raw_fd(),
                libc::IPPROTO_TCP,
                libc::TCP_INFO,
                (&raw mut info).cast(),
                &raw mut length,
            )
        };

        let is_complete = length as usize > offset_of!(libc::tcp_info, tcpi_rcv_ooopack);
        (status == 0 && is_complete).then(|| History {
            round_trip: Duration::from_micros(info.tcpi_rtt.into()),
            resent: info.tcpi_total_retrans,
            reordered: info.tcpi_rcv_ooopack,
        })
    }

    #[expect(clippy::cast_possible_truncation, reason = "the values of options are small")]
    const fn length_of<T>() -> libc::socklen_t {
        size_of::<T>() as libc::socklen_t
    }
}

#[cfg(not(target_os = "linux"))]
#[expect(clippy::missing_errors_doc, missing_docs, reason = "see the functions for Linux")]
mod platform {
    use std::io;
    use std::pin::Pin;
    use std::task::{Context, Poll};

    use tokio::io::{AsyncRead as _, ReadBuf};
    use tokio::net::{TcpSocket, TcpStream};

    use super::{History, WallNanos};

    pub const fn enable_stamps(_socket: &TcpSocket) -> io::Result<()> {
        Ok(())
    }

    #[inline]
    pub fn poll_read_stamped(
        stream: &mut TcpStream,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<Option<WallNanos>>> {
        Pin::new(stream).poll_read(cx, buffer).map_ok(|()| None)
    }

    #[must_use]
    pub const fn wall_nanos() -> WallNanos {
        0
    }

    #[must_use]
    pub const fn monotonic_nanos() -> i64 {
        0
    }

    #[must_use]
    pub const fn history(_stream: &TcpStream) -> Option<History> {
        None
    }
}
