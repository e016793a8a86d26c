//! Decodes HPACK's Huffman code (RFC 7541, section 5.2) a byte at a time.
//!
//! The code is a binary tree with a symbol at each leaf. Instead of walking the tree bit by bit,
//! the decoder looks up the precomputed result of eight bits for its current node.

use std::sync::LazyLock;

use crate::http2::hpack::wire::Malformed;
use crate::http2::tables::HUFFMAN;

/// The children of an inner node, for the bits 0 and 1. Each is the index of another inner node, or
/// a symbol combined with [`LEAF`].
type Node = [u16; 2];

const ROOT: u16 = 0;
const LEAF: u16 = 0x8000;
const NO_CHILD: u16 = u16::MAX;
/// This symbol must not occur in a string.
const END_OF_STRING: u16 = LEAF | 256;

static DECODING_TABLE: LazyLock<DecodingTable> = LazyLock::new(DecodingTable::new);

/// Appends the decoded string to `out`.
pub(super) fn decode(bytes: &[u8], out: &mut Vec<u8>) -> Result<(), Malformed> {
    let table = &*DECODING_TABLE;
    let mut node = usize::from(ROOT);
    for &byte in bytes {
        let transition = &table.transitions[node][usize::from(byte)];
        if transition.is_invalid {
            return Err(Malformed);
        }

        // Copying both symbols and dropping the unused ones avoids a call of `memcpy`.
        out.extend_from_slice(&transition.symbols);
        out.truncate(out.len() - transition.symbols.len() + usize::from(transition.symbol_count));
        node = usize::from(transition.node);
    }
    if table.is_valid_end[node] { Ok(()) } else { Err(Malformed) }
}

struct DecodingTable {
    /// For each node, the effect of each input byte.
    transitions: Vec<[Transition; 256]>,
    /// For each node, whether a string may end there.
    is_valid_end: Vec<bool>,
}

impl DecodingTable {
    fn new() -> Self {
        let tree = build_tree();
        let transitions = (0..tree.len())
            .map(|node| std::array::from_fn(|byte| Transition::new(&tree, node as u16, byte)))
            .collect();

        // After its last symbol, a string is padded with up to seven 1 bits.
        let mut is_valid_end = vec![false; tree.len()];
        let mut node = usize::from(ROOT);
        for _ in 0..8 {
            is_valid_end[node] = true;
            node = usize::from(tree[node][1]);
        }
        Self { transitions, is_valid_end }
    }
}

/// The result of following the bits of one byte through the tree.
#[derive(Default)]
struct Transition {
    /// The node at which the next byte continues.
    node: u16,
    symbol_count: u8,
    /// The shortest code has five bits, so a byte completes at most two symbols.
    symbols: [u8; 2],
    is_invalid: bool,
}

impl Transition {
    fn new(tree: &[Node], start: u16, byte: usize) -> Self {
        let mut transition = Self { node: start, ..Self::default() };
        for bit in (0..8).rev() {
            let child = tree[usize::from(transition.node)][byte >> bit & 1];
            if child & LEAF == 0 {
                transition.node = child;
            } else if child == END_OF_STRING || child == NO_CHILD {
                transition.is_invalid = true;
                break;
            } else {
                transition.symbols[usize::from(transition.symbol_count)] = child as u8;
                transition.symbol_count += 1;
                transition.node = ROOT;
            }
        }
        transition
    }
}

fn build_tree() -> Vec<Node> {
    let mut tree = vec![[NO_CHILD; 2]];
    for (symbol, &(code, length)) in HUFFMAN.iter().enumerate() {
        // All bits but the last lead through inner nodes.
        let mut node = usize::from(ROOT);
        for bit in (1..length).rev() {
            let side = (code >> bit & 1) as usize;
            if tree[node][side] == NO_CHILD {
                tree[node][side] = tree.len() as u16;
                tree.push([NO_CHILD; 2]);
            }
            node = usize::from(tree[node][side]);
        }
        tree[node][(code & 1) as usize] = LEAF | symbol as u16;
    }
    tree
}
