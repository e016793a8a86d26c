//! Happy Eyeballs (RFC 8305, section 5): among several addresses, an unresponsive one delays a
//! connection but does not fail it.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

use hyperscale_model::Outcome;

use crate::clock;
use crate::failure::{Failure, FailureKind};

/// Delay before the next address is tried in parallel.
const HEAD_START: Duration = Duration::from_millis(250);

/// The first connection that opens within `limit`. The other attempts are dropped.
pub(crate) async fn first_connection<T, F: Future<Output = Result<T, Failure>>>(
    addresses: &[SocketAddr],
    limit: Duration,
    connect: impl Fn(SocketAddr) -> F,
) -> Result<T, Failure> {
    let deadline = clock::now() + limit;
    let count = u32::try_from(addresses.len()).unwrap_or(u32::MAX);
    let mut attempts = Vec::new();
    let mut failure: Option<Failure> = None;

    for (index, address) in addresses.iter().enumerate() {
        attempts.push((*address, Box::pin(connect(*address))));

        // With a short limit, the head start shrinks so that every address gets its turn.
        let is_last = index + 1 == addresses.len();
        let until = if is_last { deadline } else { clock::now() + HEAD_START.min(limit / count) };
        let mut timer = pin!(clock::sleep_until(until));

        // A failure or the timer starts the next address. After the last address, the wait goes on
        // until all attempts have failed or the deadline has passed.
        while !attempts.is_empty() {
            let next = poll_fn(|cx| match poll_any(&mut attempts, cx) {
                Poll::Ready(result) => Poll::Ready(Some(result)),
                Poll::Pending => timer.as_mut().poll(cx).map(|()| None),
            });
            match next.await {
                Some(Ok(connection)) => return Ok(connection),
                // Another address would present the same bad certificate.
                Some(Err(latest)) if latest.outcome == Outcome::Tls => return Err(latest),
                Some(Err(latest)) => failure = Some(latest.or_earlier(failure)),
                // The timer has fired.
                None => break,
            }
            if !is_last {
                break;
            }
        }
    }

    // Attempts that are still running have timed out.
    if let Some((address, _)) = attempts.first() {
        let message = format!("{address}: no connection within {limit:?}");
        let kind = FailureKind::ConnectTimeout;
        return Err(Failure { kind, ..Failure::new(Outcome::Connect, message) }.or_earlier(failure));
    }
    Err(failure.unwrap_or_else(|| Failure::new(Outcome::Dns, "no IP address to connect to")))
}

/// Removes a finished attempt and returns its result.
fn poll_any<F: Future>(
    attempts: &mut Vec<(SocketAddr, Pin<Box<F>>)>,
    cx: &mut Context<'_>,
) -> Poll<F::Output> {
    for index in 0..attempts.len() {
        let (_, attempt) = &mut attempts[index];
        if let Poll::Ready(result) = attempt.as_mut().poll(cx) {
            attempts.remove(index);
            return Poll::Ready(result);
        }
    }
    Poll::Pending
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::unsent::Unsent;

    const SILENT: u16 = 1;
    const REFUSING: u16 = 2;
    const OPEN: u16 = 3;

    async fn raced(ports: &[u16], limit: Duration) -> Result<u16, String> {
        let addresses: Vec<SocketAddr> =
            ports.iter().map(|port| ([127, 0, 0, 1], *port).into()).collect();
        let connect = |address: SocketAddr| async move {
            match address.port() {
                SILENT => std::future::pending().await,
                REFUSING => Err(Failure::new(Outcome::Connect, "refused")),
                port => Ok(port),
            }
        };
        first_connection(&addresses, limit, connect).await.map_err(|failure| failure.message)
    }

    #[tokio::test]
    async fn silent_and_refusing_addresses_do_not_keep_another_from_being_tried() {
        let hour = Duration::from_secs(3_600);

        assert_eq!(raced(&[SILENT, REFUSING, OPEN], hour).await, Ok(OPEN));
        assert_eq!(raced(&[OPEN + 1, OPEN], hour).await, Ok(OPEN + 1));
        assert_eq!(raced(&[REFUSING, REFUSING], hour).await, Err("refused".to_owned()));
    }

    #[tokio::test]
    async fn an_address_that_could_not_be_tried_outweighs_a_refusal() {
        let connect = |address: SocketAddr| async move {
            let cause = (address.port() == OPEN).then_some(Unsent::NoPorts);
            Err::<(), _>(Failure::unconnected(cause, "failed"))
        };
        for ports in [[OPEN, REFUSING], [REFUSING, OPEN]] {
            let addresses = ports.map(|port| SocketAddr::from(([127, 0, 0, 1], port)));

            let failure = first_connection(&addresses, Duration::from_secs(3_600), connect)
                .await
                .unwrap_err();

            assert_eq!(failure.kind, FailureKind::Unsent(Unsent::NoPorts));
        }
    }

    #[tokio::test]
    async fn an_address_that_could_not_be_tried_outweighs_a_timeout() {
        let connect = |address: SocketAddr| async move {
            if address.port() == SILENT {
                std::future::pending::<()>().await;
            }
            Err::<(), _>(Failure::unconnected(Some(Unsent::NoPorts), "failed"))
        };
        for ports in [[OPEN, SILENT], [SILENT, OPEN]] {
            let addresses = ports.map(|port| SocketAddr::from(([127, 0, 0, 1], port)));

            let failure =
                first_connection(&addresses, Duration::from_millis(9), connect).await.unwrap_err();

            assert_eq!(failure.kind, FailureKind::Unsent(Unsent::NoPorts));
        }
    }

    #[tokio::test]
    async fn a_missing_route_counts_only_if_no_address_has_one() {
        const UNROUTABLE: u16 = 4;
        let connect = |address: SocketAddr| async move {
            if address.port() == SILENT {
                std::future::pending::<()>().await;
            }
            let cause = (address.port() == UNROUTABLE).then_some(Unsent::NoRoute);
            Err::<(), _>(Failure::unconnected(cause, "failed"))
        };
        for (ports, expected) in [
            ([UNROUTABLE, REFUSING], FailureKind::Other),
            ([REFUSING, UNROUTABLE], FailureKind::Other),
            ([UNROUTABLE, SILENT], FailureKind::ConnectTimeout),
            ([SILENT, UNROUTABLE], FailureKind::ConnectTimeout),
            ([UNROUTABLE, UNROUTABLE], FailureKind::Unsent(Unsent::NoRoute)),
        ] {
            let addresses = ports.map(|port| SocketAddr::from(([127, 0, 0, 1], port)));

            let failure =
                first_connection(&addresses, Duration::from_millis(9), connect).await.unwrap_err();

            assert_eq!(failure.kind, expected, "{ports:?}");
        }
    }

    #[tokio::test]
    async fn the_limit_is_for_all_addresses_together() {
        let failure = raced(&[SILENT, SILENT, REFUSING], Duration::from_millis(9)).await;

        assert_eq!(failure, Err("127.0.0.1:1: no connection within 9ms".to_owned()));
    }
}
