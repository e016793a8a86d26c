//! The frames on their way to Python. Those of one turn of the core go in one write.

use std::cell::RefCell;
use std::io::{self, Write as _};

use hyperscale_system::local_socket::{
    AsyncLocalStream, AsyncReceiver, LocalStream, socket_receiver,
};
use tokio::io::AsyncWriteExt as _;
use tokio::sync::Notify;

use crate::frames::{self, ToPython};

/// The capacity that a buffer keeps after a large body.
pub(crate) const BUFFER_BYTES: usize = 256 << 10;

#[derive(Debug, Default)]
pub(crate) struct Link {
    /// Bounded by the users: each waits for its response or its grant.
    unsent: RefCell<Vec<u8>>,
    has_unsent: Notify,
}

impl Link {
    pub(crate) fn send(&self, kind: ToPython, number: u32, parts: &[&[u8]]) {
        frames::write(&mut self.unsent.borrow_mut(), kind, number, parts);
        self.has_unsent.notify_one();
    }

    /// Writes until the process has ended, which the supervisor reports.
    ///
    /// # Errors
    /// If the event loop cannot watch the socket.
    pub(crate) async fn write_to(&self, mut socket: LocalStream) -> io::Result<()> {
        let mut bytes = Vec::new();
        loop {
            self.has_unsent.notified().await;
            std::mem::swap(&mut bytes, &mut self.unsent.borrow_mut());
            if bytes.is_empty() {
                continue;
            }

            let written = match socket.write(&bytes) {
                Ok(written) => written,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => 0,
                Err(_) => return Ok(()),
            };
            // The event loop watches for free space only while the socket is full.
            if written < bytes.len() {
                let mut watched = AsyncLocalStream::from_std(socket)?;
                if watched.write_all(&bytes[written..]).await.is_err() {
                    return Ok(());
                }
                socket = watched.into_std()?;
            }

            bytes.clear();
            bytes.shrink_to(BUFFER_BYTES);
        }
    }
}

/// The engine's end of the socket to Python.
///
/// Its reader subscribes only to incoming data. With an [`AsyncLocalStream`], each frame that Python
/// reads would wake the core again for nothing.
pub(crate) struct LinkSocket {
    pub(crate) reader: AsyncReceiver,
    pub(crate) writer: LocalStream,
}

impl LinkSocket {
    pub(crate) fn new(socket: LocalStream) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        let reader = socket_receiver(socket.try_clone()?)?;
        Ok(Self { reader, writer: socket })
    }
}

#[cfg(unix)]
#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;

    use super::*;

    #[tokio::test]
    async fn frames_pass_in_both_directions_after_the_socket_was_full() {
        let (ours, pythons) = LocalStream::pair().unwrap();
        let LinkSocket { mut reader, writer } = LinkSocket::new(ours).unwrap();
        let mut python = LinkSocket::new(pythons).unwrap();
        let link = Link::default();

        let exchanges = async {
            for size in [10, 4 << 20, 10, 4 << 20, 10] {
                let payload: Vec<u8> = (0..251).cycle().take(size).collect();
                let mut expected = Vec::new();
                frames::write(&mut expected, ToPython::Response, 1, &[&payload]);

                link.send(ToPython::Response, 1, &[&payload]);
                let mut received = vec![0; expected.len()];
                python.reader.read_exact(&mut received).await.unwrap();
                python.writer.write_all(&[7]).unwrap();

                assert!(received == expected, "a frame of {size} bytes has changed");
                assert_eq!(reader.read_u8().await.unwrap(), 7);
            }
        };
        tokio::select! {
            result = link.write_to(writer) => panic!("the writer has ended: {result:?}"),
            () = exchanges => {}
        }
    }
}
