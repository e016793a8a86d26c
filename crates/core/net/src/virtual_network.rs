//! A replacement for the network, for tests that run load on a paused clock.

use std::fmt;
use std::io;
use std::sync::Arc;

use tokio::net::TcpStream;

use crate::failure::Failure;

/// Supplies the connections of a [`Dialer`](crate::Dialer), whatever address they are meant for.
///
/// A paused clock jumps ahead while a packet is on its way, even on loopback. So a test returns one
/// end of a socket pair here, whose bytes arrive during the write.
#[derive(Clone)]
pub struct VirtualNetwork(Arc<dyn Fn() -> io::Result<TcpStream> + Send + Sync>);

impl VirtualNetwork {
    /// A network that calls `connect` for each new connection.
    pub fn new(connect: impl Fn() -> io::Result<TcpStream> + Send + Sync + 'static) -> Self {
        Self(Arc::new(connect))
    }

    pub(crate) fn connect(&self) -> Result<TcpStream, Failure> {
        (self.0)().map_err(|error| Failure::of_opening(&error))
    }
}

impl fmt::Debug for VirtualNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("VirtualNetwork").finish_non_exhaustive()
    }
}
