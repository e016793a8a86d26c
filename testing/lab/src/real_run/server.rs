//! Serves the target's model on a port of the loopback address, in its own thread.

use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use hyperscale_net::clock;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::oneshot;
use tokio::task::{spawn_blocking, spawn_local};

use super::senders::Senders;
use crate::case::Case;
use crate::log::Log;
use crate::target::{RunningTarget, serve};

/// The time in which the target notices that the last connections are closed.
const CLOSING_TIME: Duration = Duration::from_millis(200);

pub(super) struct ModelServer {
    pub(super) url: String,
    pub(super) target: Arc<RunningTarget>,
    senders: Senders,
    /// The thread ends when this is dropped.
    stop: oneshot::Sender<()>,
    thread: JoinHandle<io::Result<()>>,
}

impl ModelServer {
    pub(super) fn start(case: &Case) -> io::Result<Self> {
        let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
        listener.set_nonblocking(true)?;
        let url = format!("http://{}", listener.local_addr()?);
        let target = RunningTarget::start(case, clock::wall_micros() as f64 / 1e6);
        let senders = Senders::default();
        let (stop, stopped) = oneshot::channel();

        let acceptor = Acceptor { target: Arc::clone(&target), senders: senders.clone() };
        let thread = thread::spawn(move || {
            let runtime =
                Builder::new_current_thread().enable_all().build_local(LocalOptions::default())?;
            runtime.block_on(async {
                tokio::select! {
                    failure = acceptor.accept_all(TcpListener::from_std(listener)?) => failure?,
                    _ = stopped => tokio::time::sleep(CLOSING_TIME).await,
                }
                Ok(())
            })
        });
        Ok(Self { url, target, senders, stop, thread })
    }

    pub(super) fn senders(&self) -> Senders {
        self.senders.clone()
    }

    pub(super) fn finish(self) -> io::Result<Log> {
        drop(self.stop);
        self.thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        Ok(self.target.finish())
    }
}

struct Acceptor {
    target: Arc<RunningTarget>,
    senders: Senders,
}

impl Acceptor {
    async fn accept_all(&self, listener: TcpListener) -> io::Result<()> {
        let server_port = listener.local_addr()?.port();
        loop {
            let (stream, client) = listener.accept().await?;
            self.serve(stream, client.port(), server_port)?;
        }
    }

    fn serve(&self, stream: TcpStream, client_port: u16, server_port: u16) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let connection = self.target.accept();
        spawn_local(serve(Arc::clone(&self.target), stream, connection));

        // Looking up the owner takes milliseconds, which must not delay a response.
        let target = Arc::clone(&self.target);
        let senders = self.senders.clone();
        spawn_blocking(move || {
            if let Some(worker) = senders.owner(client_port, server_port) {
                target.name_owner(connection, worker);
            }
        });
        Ok(())
    }
}
