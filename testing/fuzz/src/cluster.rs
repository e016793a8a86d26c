//! What nodes send each other: frames and gossip.

use std::net::SocketAddr;
use std::time::Duration;

use hyperscale_membership::{
    ClusterKey, Config, Input, Keys, Membership, Metadata, Output, PAYLOAD_BYTES_MAX, Sealer,
};
use hyperscale_model::{BlobHash, Incarnation, NodeId, Time, WallTime};
use hyperscale_wire::{
    ChunkAssembler, BetweenPeers, BlobTransfer, FrameDecoder, Hello, ManagerToWorker, Message,
    decode_message, decode_value, encode_frame, encode_value, ledger_chunks,
};

use crate::Target;
use crate::conversation::{join, split};

/// Each piece is a part of the stream, and also the body of a frame.
pub(crate) const FRAMES: Target = Target {
    name: "frames",
    run: |input| {
        let (mut decoder, mut assembly) = (FrameDecoder::default(), ChunkAssembler::default());
        let mut is_accepted = false;
        for piece in split(input) {
            is_accepted |= read_frame(piece, &mut assembly);
            decoder.feed(piece);
            while let Ok(Some(body)) = decoder.next_frame() {
                is_accepted |= read_frame(&body, &mut assembly);
            }
        }
        is_accepted
    },
    seeds: || {
        let address = address(1);
        let messages: Vec<_> = [
            Message::ManagerToWorker(ManagerToWorker::NotLeader { leader: Some(NodeId(300)) }),
            Message::Managers {
                addresses: [(NodeId(1), address)].into(),
                protected: [address].into(),
            },
            Message::BlobTransfer(BlobTransfer::BlobChunk {
                hash: BlobHash([7; 32]),
                offset: 0,
                total: 1 << 40,
                bytes: vec![1, 2],
            }),
        ]
        .into_iter()
        .chain(ledger_chunks(1, b"entry"))
        .collect();
        let stream = messages.iter().flat_map(|message| encode_frame(message).unwrap()).collect();
        messages.iter().map(|message| encode_value(message).unwrap()).chain([stream]).collect()
    },
};

fn read_frame(body: &[u8], assembly: &mut ChunkAssembler) -> bool {
    let Ok(message) = decode_message(body) else { return decode_value::<Hello>(body).is_ok() };
    let written = encode_value(&message).unwrap();
    // Bytes are compared, because NaN differs from itself.
    assert_eq!(encode_value(&decode_message(&written).unwrap()).unwrap(), written);
    if let Message::BetweenPeers(BetweenPeers::Ledger { number, offset, total, bytes }) = message
        && let Some(whole) = assembly.add_chunk(number, offset, total, bytes)
    {
        assert_eq!(whole.len() as u64, total);
    }
    true
}

fn address(node: u8) -> SocketAddr {
    SocketAddr::from(([192, 0, 2, node], 7400))
}

fn member(node: u8) -> Membership {
    let config = Config::new(NodeId(node.into()), address(node), Incarnation::NONE);
    let mut member = Membership::new(config, Time::ZERO, node.into());
    member.handle(Time::ZERO, Input::Peers([1, 2, 3].map(address).into()));
    member.handle(Time::ZERO, Input::SetMetadata(Metadata::new(vec![node]).unwrap()));
    member
}

/// Handles a tick if one is due, and returns the datagrams to send.
fn tick(member: &mut Membership, now: Time) -> Vec<(SocketAddr, Vec<u8>)> {
    if member.next_deadline().is_some_and(|due| due <= now) {
        member.handle(now, Input::Tick);
    }
    let datagrams = member.drain().filter_map(|output| match output {
        Output::Datagram { to, bytes } => Some((to, bytes)),
        _ => None,
    });
    datagrams.inspect(|(_, bytes)| assert!(bytes.len() <= PAYLOAD_BYTES_MAX)).collect()
}

/// Each piece is a sender's number and its decrypted datagram for node 1. No socket is involved.
pub(crate) const GOSSIP: Target = Target {
    name: "gossip",
    run: |input| {
        let mut sealer = Sealer::new("a", Keys::only(ClusterKey::new(&[7; 32])), NodeId(1), 1);
        assert!(sealer.open(WallTime(0), input).is_err(), "a datagram was opened without its key");
        let (mut own, mut now) = (member(1), Time::ZERO);
        for (from, bytes) in split(input).iter().filter_map(|piece| piece.split_first()) {
            now = now + Duration::from_millis(500);
            own.handle(
                now,
                Input::Datagram { from: NodeId((*from).into()), bytes: bytes.to_vec() },
            );
            tick(&mut own, now);
        }
        let has_met = own.metadata(NodeId(2)).is_some();
        // Lets suspicions expire and dead nodes be reaped.
        for seconds in [1, 1, 1, 10, 100, 10_000] {
            now = now + Duration::from_secs(seconds);
            tick(&mut own, now);
        }
        has_met
    },
    // Datagrams to node 1 while three nodes join, and the third then leaves or fails.
    seeds: || {
        [Input::Leave, Input::Tick]
            .map(|end| {
                let (mut members, mut received) = (vec![member(1), member(2), member(3)], vec![]);
                for step in 0..40 {
                    let now = Time::from_millis(step * 200);
                    match step {
                        14 => members[2].handle(now, end.clone()),
                        15 => members.truncate(2),
                        _ => {}
                    }
                    gossip(&mut members, now, &mut received);
                }
                join(&received)
            })
            .into()
    },
};

fn gossip(members: &mut [Membership], now: Time, received: &mut Vec<Vec<u8>>) {
    for (from, at) in (1_u8..).zip(0..members.len()) {
        for (to, bytes) in tick(&mut members[at], now) {
            if to == address(1) {
                received.push([&[from], &bytes[..]].concat());
            }
            if let Some((_, member)) = (1..).zip(&mut *members).find(|(n, _)| address(*n) == to) {
                member.handle(now, Input::Datagram { from: NodeId(from.into()), bytes });
            }
        }
    }
}
