use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

/// Returns the host's end of a running tunnel, and the streams that arrive at the client.
fn connect() -> (Arc<Tunnel>, mpsc::Receiver<IncomingStream>) {
    let (host, _) = Driver::new();
    let (client, incoming) = Driver::new();
    let tunnel = host.tunnel();

    let (left, right) = tokio::io::duplex(1_000);
    for (driver, connection) in [(host, left), (client, right)] {
        let (reader, writer) = tokio::io::split(connection);
        tokio::spawn(driver.run(reader, writer));
    }
    (tunnel, incoming)
}

#[tokio::test(start_paused = true)]
async fn an_unread_stream_blocks_only_its_own_writer_and_loses_nothing() {
    let (tunnel, mut incoming) = connect();
    let log = b"0123456789\n".repeat(100_000);
    let mut log_writer = tunnel.open(Purpose::Transcript).await;
    let written = log.clone();
    let writing = tokio::spawn(async move { log_writer.write_all(&written).await.unwrap() });
    let mut log_reader = incoming.recv().await.unwrap().stream;

    tokio::time::sleep(SILENCE_LIMIT * 3).await;
    let mut worker = tunnel.open(Purpose::Link).await;
    let mut manager = incoming.recv().await.unwrap();
    worker.write_u8(1).await.unwrap();
    manager.stream.write_u8(2).await.unwrap();

    assert_eq!(manager.purpose, Purpose::Link);
    assert_eq!(manager.stream.read_u8().await.unwrap(), 1);
    assert_eq!(worker.read_u8().await.unwrap(), 2);
    assert!(!writing.is_finished());
    let mut received = Vec::new();
    log_reader.read_to_end(&mut received).await.unwrap();
    assert!(received == log, "received {} bytes", received.len());
}

#[tokio::test(start_paused = true)]
async fn closed_streams_do_not_count_toward_the_limit() {
    let (tunnel, mut incoming) = connect();

    for _ in 0..STREAMS_MAX * 2 {
        let mut stream = tunnel.open(Purpose::Link).await;
        drop(incoming.recv().await.unwrap());
        stream.read_u8().await.unwrap_err();
    }

    assert!(tunnel.routes().is_empty());
}

#[tokio::test(start_paused = true)]
async fn silence_ends_the_tunnel_and_its_streams_even_while_writes_are_blocked() {
    let (driver, _) = Driver::new();
    let mut stream = driver.tunnel().open(Purpose::Link).await;
    let (connection, _frozen_peer) = tokio::io::duplex(1);
    let (reader, writer) = tokio::io::split(connection);

    let error = driver.run(reader, writer).await;

    assert!(matches!(error, TunnelError::Silent), "{error}");
    stream.read_u8().await.unwrap_err();
}

#[tokio::test]
async fn stray_text_and_exceeded_limits_end_the_tunnel() {
    let open = |id| encode_frame(FrameKind::Open(Purpose::Link), id, &[]);
    let chunk = encode_frame(FrameKind::Data, 0, &vec![0; usize::from(CHUNK_BYTES)]);
    let too_many_chunks = [open(0), chunk.repeat(WINDOW_CHUNKS * 2)].concat();
    let too_many_streams: Vec<u8> = (0..100).flat_map(open).collect();

    for input in [b"You have mail.\n".to_vec(), too_many_chunks, too_many_streams] {
        let (driver, _incoming) = Driver::new();
        let error = driver.run(input.as_slice(), tokio::io::sink()).await;

        assert!(matches!(error, TunnelError::Invalid), "{error}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

    #[test]
    fn an_accepted_header_is_bounded_and_encodes_to_the_same_bytes(
        bytes in proptest::array::uniform7(prop_oneof![Just(0_u8), 0..9_u8, any::<u8>()])
    ) {
        if let Some(header) = FrameHeader::decode(bytes) {
            prop_assert!(header.length <= CHUNK_BYTES);
            prop_assert_eq!(header.encode(), bytes);
        }
    }
}
