//! A SOCKS5 proxy on loopback that connects a browser through the test's dialer, so that the rules
//! of the worker and the settings of the test apply.

use std::cell::{Cell, RefCell};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::rc::Rc;
use std::time::Duration;

use hyperscale_net::{Dialer, Failure, Origin, Unsent, clock};
use hyperscale_protocol::Pump;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

const VERSION: u8 = 5;
const CONNECT: u8 = 1;
/// Connections of one iteration. Further ones wait.
const CONNECTIONS_MAX: usize = 512;
/// Pause after a failed `accept`, as when file descriptors run out.
const ACCEPT_AGAIN: Duration = Duration::from_millis(100);

/// The proxy of one iteration. Its connections end with it.
pub(super) struct Gateway {
    pub(super) port: u16,
    tally: Rc<Tally>,
    _server: Pump,
}

#[derive(Default)]
struct Tally {
    /// Bytes sent and received.
    traffic: [Cell<usize>; 2],
    /// The last failure to open a connection.
    failure: RefCell<Option<Failure>>,
}

impl Gateway {
    pub(super) fn open(dialer: &Rc<Dialer>) -> io::Result<Self> {
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        listener.set_nonblocking(true)?;
        let (port, tally) = (listener.local_addr()?.port(), Rc::default());
        let server = serve(TcpListener::from_std(listener)?, Rc::clone(dialer), Rc::clone(&tally));
        Ok(Self { port, tally, _server: Pump::new(server) })
    }

    /// Bytes sent and received since the last call.
    pub(super) fn take_traffic(&self) -> [usize; 2] {
        self.tally.traffic.each_ref().map(Cell::take)
    }

    pub(super) fn take_failure(&self) -> Option<Failure> {
        self.tally.failure.take()
    }
}

async fn serve(listener: TcpListener, dialer: Rc<Dialer>, tally: Rc<Tally>) {
    let mut open = JoinSet::new();
    loop {
        while open.try_join_next().is_some() {}
        if open.len() >= CONNECTIONS_MAX {
            open.join_next().await;
        }
        match listener.accept().await {
            // An error ends both sides, and the browser reports it.
            Ok((browser, _)) => {
                open.spawn_local(relay(browser, Rc::clone(&dialer), Rc::clone(&tally)));
            }
            Err(error) => {
                let why = format!("cannot accept a connection of the browser: {error}");
                tally.failure.replace(Some(Failure::unconnected(Unsent::of_opening(&error), why)));
                clock::sleep_until(clock::now() + ACCEPT_AGAIN).await;
            }
        }
    }
}

async fn relay(mut browser: TcpStream, dialer: Rc<Dialer>, tally: Rc<Tally>) -> io::Result<()> {
    browser.set_nodelay(true)?;
    let origin = greet(&mut browser).await?;
    let reply = |code| [VERSION, code, 0, 1, 0, 0, 0, 0, 0, 0];
    let server = match dialer.dial(&origin, &[]).await {
        Ok((server, _)) => server,
        Err(failure) => {
            tally.failure.replace(Some(failure));
            return browser.write_all(&reply(1)).await;
        }
    };
    browser.write_all(&reply(0)).await?;
    let (from_browser, to_browser) = browser.split();
    let (from_server, to_server) = tokio::io::split(server);
    let [sent, received] = &tally.traffic;
    let (up, down) = (copy(from_browser, to_server, sent), copy(from_server, to_browser, received));
    // Browsers do not half-close, so the end of either direction ends both.
    futures_util::future::select(std::pin::pin!(up), std::pin::pin!(down)).await.factor_first().0
}

/// Performs the SOCKS5 handshake, and returns the destination (RFC 1928).
async fn greet(browser: &mut TcpStream) -> io::Result<Origin> {
    let invalid = || io::Error::other("not a SOCKS5 request to connect");
    let [VERSION] = read(browser).await? else { return Err(invalid()) };
    let _methods = counted(browser).await?;
    browser.write_all(&[VERSION, 0]).await?;
    let host = match read(browser).await? {
        [VERSION, CONNECT, _, 1] => Ipv4Addr::from(read::<4>(browser).await?).to_string(),
        [VERSION, CONNECT, _, 3] => String::from_utf8_lossy(&counted(browser).await?).into_owned(),
        [VERSION, CONNECT, _, 4] => Ipv6Addr::from(read::<16>(browser).await?).to_string(),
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
async fn counted(from: &mut TcpStream) -> io::Result<Vec<u8>> {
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
