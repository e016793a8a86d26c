//! A SOCKS5 proxy on loopback that connects a browser through the test's dialer, so that the rules
//! of the worker and the settings of the test apply.

use std::cell::{Cell, RefCell};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::select;
use hyperscale_net::{Dialer, Failure, Origin, Unsent, clock};
use hyperscale_protocol::BackgroundTask;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

// These codes are defined in RFC 1928.
const VERSION: u8 = 5;
const NO_AUTHENTICATION: u8 = 0;
const CONNECT: u8 = 1;
const IPV4: u8 = 1;
const DOMAIN_NAME: u8 = 3;
const IPV6: u8 = 4;
const SUCCEEDED: u8 = 0;
const GENERAL_FAILURE: u8 = 1;

/// Connections of one iteration. Further ones wait.
const CONNECTIONS_MAX: usize = 512;
/// Pause after a failed `accept`, as when file descriptors run out.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The proxy of one iteration. Its connections end with it.
pub(super) struct Gateway {
    pub(super) port: u16,
    statistics: Rc<Statistics>,
    _server: BackgroundTask,
}

/// The number of bytes that a browser has sent and received.
pub(super) struct Traffic {
    pub(super) sent: usize,
    pub(super) received: usize,
}

/// The results of all connections of a proxy.
#[derive(Default)]
struct Statistics {
    bytes_sent: Cell<usize>,
    bytes_received: Cell<usize>,
    /// The last failure to open a connection.
    failure: RefCell<Option<Failure>>,
}

impl Gateway {
    pub(super) fn open(dialer: &Rc<Dialer>) -> io::Result<Self> {
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        listener.set_nonblocking(true)?;
        let port = listener.local_addr()?.port();

        let statistics = Rc::default();
        let server =
            serve(TcpListener::from_std(listener)?, Rc::clone(dialer), Rc::clone(&statistics));
        Ok(Self { port, statistics, _server: BackgroundTask::new(server) })
    }

    /// Bytes sent and received since the last call.
    pub(super) fn take_traffic(&self) -> Traffic {
        Traffic {
            sent: self.statistics.bytes_sent.take(),
            received: self.statistics.bytes_received.take(),
        }
    }

    pub(super) fn take_failure(&self) -> Option<Failure> {
        self.statistics.failure.take()
    }
}

async fn serve(listener: TcpListener, dialer: Rc<Dialer>, statistics: Rc<Statistics>) {
    let mut open = JoinSet::new();
    loop {
        // Finished connections must not count toward the limit.
        while open.try_join_next().is_some() {}
        if open.len() >= CONNECTIONS_MAX {
            open.join_next().await;
        }

        match listener.accept().await {
            // An error ends both sides, and the browser reports it.
            Ok((browser, _)) => {
                open.spawn_local(relay(browser, Rc::clone(&dialer), Rc::clone(&statistics)));
            }
            Err(error) => {
                let message = format!("cannot accept a connection from the browser: {error}");
                statistics
                    .failure
                    .replace(Some(Failure::unconnected(Unsent::of_opening(&error), message)));
                clock::sleep_until(clock::now() + ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}

/// Connects to the server that the browser asks for, and copies bytes in both directions.
async fn relay(
    mut browser: TcpStream,
    dialer: Rc<Dialer>,
    statistics: Rc<Statistics>,
) -> io::Result<()> {
    browser.set_nodelay(true)?;
    let origin = handshake(&mut browser).await?;

    let server = match dialer.dial(&origin, &[]).await {
        Ok((server, _)) => server,
        Err(failure) => {
            statistics.failure.replace(Some(failure));
            return browser.write_all(&reply(GENERAL_FAILURE)).await;
        }
    };
    browser.write_all(&reply(SUCCEEDED)).await?;

    let (from_browser, to_browser) = browser.split();
    let (from_server, to_server) = tokio::io::split(server);
    let upload = copy(from_browser, to_server, &statistics.bytes_sent);
    let download = copy(from_server, to_browser, &statistics.bytes_received);

    // Browsers do not half-close, so the end of either direction ends both.
    select(pin!(upload), pin!(download)).await.factor_first().0
}

/// Builds the reply to a request to connect. The bound address is left as `0.0.0.0:0`.
const fn reply(code: u8) -> [u8; 10] {
    [VERSION, code, 0, IPV4, 0, 0, 0, 0, 0, 0]
}

/// Performs the SOCKS5 handshake, and returns the destination (RFC 1928).
async fn handshake(browser: &mut TcpStream) -> io::Result<Origin> {
    let invalid = || io::Error::other("not a SOCKS5 request to connect");
    let [VERSION] = read(browser).await? else { return Err(invalid()) };
    let _methods = read_length_prefixed(browser).await?;
    browser.write_all(&[VERSION, NO_AUTHENTICATION]).await?;

    let host = match read(browser).await? {
        [VERSION, CONNECT, _, IPV4] => Ipv4Addr::from(read::<4>(browser).await?).to_string(),
        [VERSION, CONNECT, _, DOMAIN_NAME] => {
            String::from_utf8_lossy(&read_length_prefixed(browser).await?).into_owned()
        }
        [VERSION, CONNECT, _, IPV6] => Ipv6Addr::from(read::<16>(browser).await?).to_string(),
        _ => return Err(invalid()),
    };

    // The host may be written into a request to another proxy.
    if !host.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(invalid());
    }
    Ok(Origin { is_tls: false, host, port: browser.read_u16().await? })
}

async fn read<const N: usize>(from: &mut TcpStream) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    from.read_exact(&mut bytes).await?;
    Ok(bytes)
}

/// Reads bytes with a one-byte length prefix.
async fn read_length_prefixed(from: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; from.read_u8().await?.into()];
    from.read_exact(&mut bytes).await?;
    Ok(bytes)
}

async fn copy(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    count: &Cell<usize>,
) -> io::Result<()> {
    let mut bytes = vec![0; 16 << 10];
    while let read @ 1.. = from.read(&mut bytes).await? {
        count.set(count.get() + read);
        to.write_all(&bytes[..read]).await?;
    }
    Ok(())
}
