//! A connection that answers the server's close even while its owner does not read it.

use std::cell::{Cell, Ref, RefCell, RefMut};
use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Instant;

use rustix::fd::AsFd as _;
use tokio::net::TcpStream;

use crate::failure::Failure;
use crate::stream::Stream;
use crate::sweep::{Sweep, start_sweeping};

/// A [`Stream`] for protocols that keep a session between calls.
///
/// When the server closes it, the sweep closes only the client's direction. That ends the connection
/// for the server. The owner can still read the server's last message, and so decides by its own
/// rules whether the close fails a call.
#[derive(Debug)]
pub struct SweptStream(Rc<Shared>);

#[derive(Debug)]
struct Shared {
    stream: RefCell<Stream>,
    has_answered_close: Cell<bool>,
}

impl Sweep for Shared {
    fn close_ended(&self) -> bool {
        let stream = self.stream.borrow();
        if !stream.has_seen_close() {
            return true;
        }
        // This fails after a reset, which the owner's next read or write then reports.
        self.has_answered_close.set(stream.stop_sending().is_ok());
        false
    }
}

impl SweptStream {
    /// Takes over a connection. This needs a runtime that can spawn local tasks.
    #[must_use]
    pub fn new(stream: Stream) -> Self {
        let shared =
            Rc::new(Shared { stream: stream.into(), has_answered_close: Cell::new(false) });
        start_sweeping(Rc::<Shared>::downgrade(&shared));
        Self(shared)
    }

    /// Sweeps a socket that a library owns. This takes a second file descriptor, so the connection
    /// stays open until both are dropped.
    ///
    /// # Errors
    ///
    /// If the process has no file descriptors left.
    pub fn duplicate(socket: &TcpStream) -> Result<Self, Failure> {
        let duplicate = socket.as_fd().try_clone_to_owned();
        let duplicate = duplicate.and_then(|descriptor| TcpStream::from_std(descriptor.into()));
        let duplicate = duplicate.map_err(|error| Failure::of_opening(&error))?;
        Ok(Self::new(Stream::Tcp(duplicate.into())))
    }

    /// Another handle to the connection, for a task that reads while the owner does not.
    #[must_use]
    pub fn share(&self) -> Self {
        Self(Rc::clone(&self.0))
    }

    /// Ends the sweeping, for example for an upgrade to TLS.
    ///
    /// # Panics
    ///
    /// If the connection is shared.
    #[must_use]
    #[expect(clippy::expect_used, reason = "connections are upgraded before they are shared")]
    pub fn into_inner(self) -> Stream {
        Rc::into_inner(self.0).expect("the connection is not shared").stream.into_inner()
    }

    /// The stream, for questions about its state. Do not keep it across an `await`.
    #[must_use]
    pub fn get(&self) -> Ref<'_, Stream> {
        self.0.stream.borrow()
    }

    fn get_mut(&mut self) -> RefMut<'_, Stream> {
        self.0.stream.borrow_mut()
    }

    /// See [`Stream::arrived_at`].
    #[inline]
    #[must_use]
    pub fn arrived_at(&self) -> Option<Instant> {
        self.get().arrived_at()
    }

    /// See [`Stream::expedite_write`].
    pub fn expedite_write(&mut self, bytes: usize) {
        self.get_mut().expedite_write(bytes);
    }

    /// See [`Stream::poll_send`].
    #[inline]
    pub fn poll_send(&mut self, cx: &mut Context<'_>, bytes: &mut &[u8]) -> Poll<io::Result<()>> {
        // The system would report a broken pipe, although the server has closed in an orderly way.
        if self.0.has_answered_close.get() {
            let message = "the server closed the connection";
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::UnexpectedEof, message)));
        }
        self.get_mut().poll_send(cx, bytes)
    }

    /// Sends bytes.
    ///
    /// # Errors
    ///
    /// If the connection is lost or closed.
    pub async fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        poll_fn(|cx| self.poll_send(cx, &mut bytes)).await
    }

    /// See [`Stream::poll_read_shared`].
    #[inline]
    pub fn poll_read_shared(
        &mut self,
        cx: &mut Context<'_>,
        scratch: &RefCell<Box<[u8]>>,
    ) -> Poll<io::Result<usize>> {
        self.get_mut().poll_read_shared(cx, scratch)
    }

    /// See [`Stream::read`].
    ///
    /// # Errors
    ///
    /// If the connection is lost.
    pub async fn read(&mut self, scratch: &RefCell<Box<[u8]>>) -> io::Result<usize> {
        poll_fn(|cx| self.poll_read_shared(cx, scratch)).await
    }
}
