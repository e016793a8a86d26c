//! The sockets of Linux and macOS.

use std::io::{self, IoSlice, PipeReader};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd as _, AsRawFd as _, BorrowedFd, OwnedFd};
pub use std::os::unix::net::UnixStream as LocalStream;

use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
pub use tokio::net::unix::pipe::Receiver as AsyncReceiver;
pub use tokio::net::unix::{OwnedReadHalf as LocalReadHalf, OwnedWriteHalf as LocalWriteHalf};
pub use tokio::net::{UnixListener as AsyncLocalListener, UnixStream as AsyncLocalStream};

use super::Descriptor;

/// A socket that every child process inherits, for as long as this value exists.
#[derive(Debug)]
pub struct InheritableSocket(OwnedFd);

impl InheritableSocket {
    /// Makes the socket inheritable.
    ///
    /// # Errors
    ///
    /// If there is no descriptor left.
    pub fn new(socket: LocalStream) -> io::Result<Self> {
        // Unlike the original, a duplicate stays open across `exec`.
        Ok(Self(rustix::io::dup(socket)?))
    }

    /// The descriptor number by which a child finds the socket.
    #[must_use]
    pub fn number(&self) -> i32 {
        self.0.as_raw_fd()
    }
}

pub(super) fn send_descriptors(
    socket: &LocalStream,
    descriptors: &[Descriptor<'_>],
) -> io::Result<()> {
    let descriptors: Vec<_> = descriptors.iter().copied().map(borrow_descriptor).collect();
    let mut space = vec![MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(descriptors.len()))];
    let mut ancillary = SendAncillaryBuffer::new(&mut space);
    if !ancillary.push(SendAncillaryMessage::ScmRights(&descriptors)) {
        return Err(io::Error::other("the message has too many descriptors"));
    }

    sendmsg(socket, &[IoSlice::new(&[0])], &mut ancillary, SendFlags::empty())?;
    Ok(())
}

fn borrow_descriptor(descriptor: Descriptor<'_>) -> BorrowedFd<'_> {
    match descriptor {
        Descriptor::Socket(socket) => socket.as_fd(),
        Descriptor::Pipe(pipe) => pipe.as_fd(),
    }
}

pub(super) fn socket_receiver(socket: LocalStream) -> io::Result<AsyncReceiver> {
    AsyncReceiver::from_owned_fd_unchecked(socket.into())
}

pub(super) fn pipe_receiver(pipe: PipeReader) -> io::Result<AsyncReceiver> {
    AsyncReceiver::from_owned_fd(pipe.into())
}

#[cfg(test)]
mod tests {
    use std::io::{IoSliceMut, Read as _};

    use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg};

    use super::*;

    fn receive_descriptors(socket: &LocalStream) -> Vec<OwnedFd> {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
        let mut ancillary = RecvAncillaryBuffer::new(&mut space);
        recvmsg(socket, &mut [IoSliceMut::new(&mut [0])], &mut ancillary, RecvFlags::empty())
            .unwrap();

        match ancillary.drain().next() {
            Some(RecvAncillaryMessage::ScmRights(descriptors)) => descriptors.collect(),
            _ => panic!("the message has no descriptors"),
        }
    }

    #[test]
    fn a_socket_and_a_pipe_arrive_in_order_and_stay_connected() {
        let (sender, receiver) = LocalStream::pair().unwrap();
        let (socket_reader, socket) = LocalStream::pair().unwrap();
        let (pipe_reader, pipe) = io::pipe().unwrap();

        send_descriptors(&sender, &[Descriptor::Socket(&socket), Descriptor::Pipe(&pipe)]).unwrap();
        let copies = receive_descriptors(&receiver);
        rustix::io::write(&copies[0], b"socket").unwrap();
        rustix::io::write(&copies[1], b"a pipe").unwrap();

        assert_eq!(io::read_to_string(socket_reader.take(6)).unwrap(), "socket");
        assert_eq!(io::read_to_string(pipe_reader.take(6)).unwrap(), "a pipe");
    }
}
