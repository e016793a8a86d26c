//! Tells the binary formats apart by the types of their outer ASN.1 fields.
//!
//! The fields are read as BER, because some tools write PKCS#7 and PKCS#12 with indefinite lengths.

use asn1_rs::{Any, FromBer};

// The first byte of a field of each type.
const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
const OID: u8 = 0x06;
const SEQUENCE: u8 = 0x30;
/// The optional field `[0]`.
const TAGGED_0: u8 = 0xa0;
/// The bit that marks a field which consists of other fields.
const CONSTRUCTED: u8 = 0x20;
/// BER can split a string into pieces.
const SPLIT_OCTET_STRING: u8 = OCTET_STRING | CONSTRUCTED;

/// Limits recursion. The fields of a PKCS#12 file are nested about half as deeply.
const DEPTH_MAX: usize = 32;

/// PKCS#12 begins like PKCS#8, whose version is 0 or 1.
const PKCS12_VERSION: &[u8] = &[3];

/// What a binary file contains.
#[derive(Clone, Copy)]
pub(super) enum Structure {
    Certificate,
    Pkcs7,
    Pkcs12,
    /// An unencrypted key, with the PEM label of its format.
    Key {
        label: &'static str,
    },
    EncryptedKey,
}

struct Field<'a> {
    tag: u8,
    content: &'a [u8],
    /// The field with its tag and length.
    encoded: &'a [u8],
}

impl<'a> Field<'a> {
    /// Reads the field at the start of `bytes`.
    fn read(bytes: &'a [u8]) -> Option<Self> {
        let (rest, value) = Any::from_ber(bytes).ok()?;
        let encoded = &bytes[..bytes.len() - rest.len()];
        Some(Self { tag: *encoded.first()?, content: value.data, encoded })
    }

    fn children(&self) -> Option<Vec<Self>> {
        let mut children = Vec::new();
        let mut rest = self.content;
        while !rest.is_empty() {
            let child = Self::read(rest)?;
            rest = &rest[child.encoded.len()..];
            children.push(child);
        }
        Some(children)
    }

    /// Returns the content of a string, with its pieces joined.
    fn octets(&self, depth_left: usize) -> Option<Vec<u8>> {
        if self.tag & CONSTRUCTED == 0 {
            return Some(self.content.to_vec());
        }

        let mut octets = Vec::new();
        for piece in self.children()? {
            octets.extend(piece.octets(depth_left.checked_sub(1)?)?);
        }
        Some(octets)
    }

    fn saturating_integer(&self) -> u64 {
        self.content.iter().fold(0_u64, |value, byte| value.saturating_mul(256) | u64::from(*byte))
    }

    fn iterations(&self, depth_left: usize) -> Option<u64> {
        let depth_left = depth_left.checked_sub(1)?;
        if matches!(self.tag, OCTET_STRING | SPLIT_OCTET_STRING) {
            // PKCS#12 wraps its parts in strings. Salts and ciphertext do not parse, and the
            // extensions of a certificate could be mistaken for parameters.
            let octets = self.octets(depth_left)?;
            let inner = Field::read(&octets).filter(|inner| inner.tag == SEQUENCE);
            return match inner {
                Some(inner) if !matches!(recognize(&octets), Some(Structure::Certificate)) => {
                    Some(inner.iterations(depth_left).unwrap_or(0))
                }
                _ => Some(0),
            };
        }
        if self.tag & CONSTRUCTED == 0 {
            return Some(0);
        }

        let children = self.children()?;
        let mut total = iterations_after_salt(&children);
        for child in &children {
            total = total.saturating_add(child.iterations(depth_left)?);
        }
        Some(total)
    }
}

pub(super) fn recognize(bytes: &[u8]) -> Option<Structure> {
    let fields = Field::read(bytes).filter(|outer| outer.tag == SEQUENCE)?.children()?;
    let tags: Vec<u8> = fields.iter().map(|field| field.tag).collect();

    match tags.as_slice() {
        // Signing requests and revocation lists have the same outer fields.
        [SEQUENCE, SEQUENCE, BIT_STRING] => Names::of(bytes).map(|_names| Structure::Certificate),
        [SEQUENCE, OCTET_STRING] => Some(Structure::EncryptedKey),
        [OID, TAGGED_0] => Some(Structure::Pkcs7),
        [INTEGER, SEQUENCE, ..] if fields[0].content == PKCS12_VERSION => Some(Structure::Pkcs12),
        [INTEGER, SEQUENCE, OCTET_STRING, ..] => Some(Structure::Key { label: "PRIVATE KEY" }),
        [INTEGER, INTEGER, INTEGER, ..] => Some(Structure::Key { label: "RSA PRIVATE KEY" }),
        [INTEGER, OCTET_STRING, ..] => Some(Structure::Key { label: "EC PRIVATE KEY" }),
        _ => None,
    }
}

/// Adds up the iteration counts that an encrypted key or a PKCS#12 file states outside of its
/// ciphertext. Returns `None` if the file is damaged.
pub(super) fn total_iterations(bytes: &[u8]) -> Option<u64> {
    Field::read(bytes)?.iterations(DEPTH_MAX)
}

/// Every key derivation states its cost right after its salt (RFC 7292, 7914, and 8018).
fn iterations_after_salt(fields: &[Field<'_>]) -> u64 {
    let numbers: Vec<u64> = fields
        .iter()
        .skip_while(|field| !matches!(field.tag, OCTET_STRING | SPLIT_OCTET_STRING))
        .skip(1)
        .take_while(|field| field.tag == INTEGER)
        .map(Field::saturating_integer)
        .collect();

    match numbers[..] {
        [] => 0,
        // Only scrypt has three numbers.
        [cost, block_size, lanes, ..] => cost.saturating_mul(block_size).saturating_mul(lanes),
        [count, ..] => count,
    }
}

/// Returns the certificates in the `SignedData` of a PKCS#7 file (RFC 2315).
pub(super) fn bundled_certificates(bytes: &[u8]) -> Option<Vec<Vec<u8>>> {
    let content_info = Field::read(bytes)?.children()?;
    let signed_data = Field::read(content_info.get(1)?.content)?.children()?;
    let certificates = signed_data.iter().find(|field| field.tag == TAGGED_0)?.children()?;
    Some(certificates.iter().map(|field| field.encoded.to_vec()).collect())
}

/// The distinguished names in a certificate.
#[derive(Clone, Copy)]
struct Names<'a> {
    issuer: &'a [u8],
    subject: &'a [u8],
}

impl<'a> Names<'a> {
    fn of(certificate: &'a [u8]) -> Option<Self> {
        let mut fields = Field::read(Field::read(certificate)?.content)?.children()?;
        // X.509 v1 lacks the field for the version.
        fields.retain(|field| field.tag != TAGGED_0);

        let [_serial, _algorithm, issuer, validity, subject, ..] = fields.as_slice() else {
            return None;
        };
        (validity.tag == SEQUENCE)
            .then_some(Self { issuer: issuer.encoded, subject: subject.encoded })
    }

    fn has_issued(self, other: Self) -> bool {
        self.subject == other.issuer && self.subject != other.subject
    }
}

/// Puts the first certificate that has issued no other at the start, followed by its issuers.
/// Bundles have no defined order. Unrelated certificates stay at the end.
pub(super) fn in_chain_order(certificates: &[Vec<u8>]) -> Vec<&[u8]> {
    let names: Vec<Option<Names<'_>>> = certificates.iter().map(|der| Names::of(der)).collect();
    let has_issued = |issuer: usize, other: usize| {
        names[issuer].zip(names[other]).is_some_and(|(issuer, other)| issuer.has_issued(other))
    };

    let mut remaining: Vec<usize> = (0..certificates.len()).collect();
    let mut chain = Vec::new();
    let mut next =
        remaining.iter().position(|leaf| !remaining.iter().any(|other| has_issued(*leaf, *other)));
    while let Some(position) = next {
        let current = remaining.remove(position);
        chain.push(current);
        next = remaining.iter().position(|issuer| has_issued(*issuer, current));
    }

    chain.into_iter().chain(remaining).map(|index| certificates[index].as_slice()).collect()
}
