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
