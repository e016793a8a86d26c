//! Pipes on Linux and macOS, which are Tokio's.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::process::Child;

pub use tokio::net::unix::pipe::{Receiver, Sender};

use super::ChildPipes;

pub(super) fn take_pipes(child: &mut Child) -> io::Result<ChildPipes> {
    Ok(ChildPipes {
        stdin: Sender::from_owned_fd(descriptor_of(child.stdin.take())?)?,
        stdout: Receiver::from_owned_fd(descriptor_of(child.stdout.take())?)?,
        stderr: Receiver::from_owned_fd(descriptor_of(child.stderr.take())?)?,
    })
}

pub(super) fn standard_streams() -> io::Result<(Receiver, Sender)> {
    // The checked constructors would refuse sockets.
    let input = Receiver::from_owned_fd_unchecked(nonblocking_copy(io::stdin())?)?;
    let output = Sender::from_owned_fd_unchecked(nonblocking_copy(io::stdout())?)?;
    Ok((input, output))
}

fn descriptor_of(stream: Option<impl Into<OwnedFd>>) -> io::Result<OwnedFd> {
    stream.map(Into::into).ok_or_else(|| io::Error::other("a pipe is missing"))
}

fn nonblocking_copy(stream: impl AsFd) -> io::Result<OwnedFd> {
    let copy = stream.as_fd().try_clone_to_owned()?;
    rustix::io::ioctl_fionbio(&copy, true)?;
    Ok(copy)
}
