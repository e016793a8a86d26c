//! WebCrypto's mathematics. Keys travel as bytes: secrets as they are, private keys as PKCS#8 and public ones
//! as SPKI. `js/subtle.js` knows what a script may do with which key.

use aes::cipher::block_padding::Pkcs7;
use aes::cipher::{BlockDecryptMut, BlockEncrypt, BlockEncryptMut, KeyInit, KeyIvInit};
use aes::{Aes128, Aes192, Aes256};
use aes_gcm::aead::AeadInPlace;
use aes_gcm::aead::consts::U12;
use aes_gcm::{AesGcm, Nonce};
use ecdsa::signature::hazmat::{PrehashSigner, PrehashVerifier};
use rsa::pkcs8::{DecodePrivateKey, DecodePublicKey, EncodePrivateKey, EncodePublicKey};
use rsa::rand_core::OsRng;
use rsa::traits::{PrivateKeyParts, PublicKeyParts};
use rsa::{BigUint, Oaep, Pkcs1v15Sign, Pss, RsaPrivateKey, RsaPublicKey};
use sha1::Sha1;
use sha2::{Sha256, Sha384, Sha512};

use crate::digests::digest;

/// What a script asks for, of an algorithm or a curve.
pub(crate) struct Call<'a> {
    pub(crate) what: &'a str,
    pub(crate) of: &'a str,
    /// The name of a hash, as [`digest`] knows it.
    pub(crate) hash: &'a str,
    /// A length, as the algorithm counts it.
    pub(crate) size: u32,
    pub(crate) rounds: u32,
    /// The key, and what else it needs.
    pub(crate) parts: &'a [Vec<u8>],
}

type Bytes = Result<Vec<u8>, String>;

/// Most bits of a new RSA key, and most rounds of PBKDF2 for all blocks of a key: both compute without a pause.
const RSA_BITS_MAX: u32 = 4_096;
const ROUNDS_MAX: usize = 3_000_000;

pub(crate) fn call(call: &Call<'_>) -> Bytes {
    match call.of {
        "AES-CBC" => with_key(call, cbc::<Aes128>, cbc::<Aes192>, cbc::<Aes256>),
        "AES-CTR" => with_key(call, ctr::<Aes128>, ctr::<Aes192>, ctr::<Aes256>),
        "AES-GCM" => with_key(call, gcm::<Aes128>, gcm::<Aes192>, gcm::<Aes256>),
        "PBKDF2" => pbkdf2(call),
        "P-256" => p256(call),
        "P-384" => p384(call),
        "P-521" => p521(call),
        _ => rsa(call),
    }
}

fn say(error: impl std::fmt::Display) -> String {
    error.to_string()
}

fn truth(holds: bool) -> Vec<u8> {
    vec![u8::from(holds)]
}

impl Call<'_> {
    /// One of its parts; those that are left out are empty.
    fn part(&self, index: usize) -> &[u8] {
        self.parts.get(index).map_or(&[], Vec::as_slice)
    }

    fn unknown(&self) -> String {
        format!("{} cannot {}", self.of, self.what)
    }
}

// ---- AES: key, data, initialization vector, additional data ----

fn with_key<'a>(
    call: &Call<'a>,
    short: fn(&Call<'a>) -> Bytes,
    middle: fn(&Call<'a>) -> Bytes,
    long: fn(&Call<'a>) -> Bytes,
) -> Bytes {
    match call.part(0).len() {
        16 => short(call),
        24 => middle(call),
        32 => long(call),
        other => Err(format!("invalid key length {other} bytes")),
    }
}

fn cbc<C>(call: &Call<'_>) -> Bytes
where
    C: KeyInit + BlockEncryptMut + BlockDecryptMut + aes::cipher::BlockCipher,
    cbc::Encryptor<C>: KeyIvInit + BlockEncryptMut,
    cbc::Decryptor<C>: KeyIvInit + BlockDecryptMut,
{
    let (key, data, vector) = (call.part(0), call.part(1), call.part(2));
    let length = |_| "AES-CBC needs an `iv` of 16 bytes".to_owned();
    if call.what == "encrypt" {
        let cipher = cbc::Encryptor::<C>::new_from_slices(key, vector).map_err(length)?;
        return Ok(cipher.encrypt_padded_vec_mut::<Pkcs7>(data));
    }
    let cipher = cbc::Decryptor::<C>::new_from_slices(key, vector).map_err(length)?;
    cipher.decrypt_padded_vec_mut::<Pkcs7>(data).map_err(|_bad| "invalid padding".to_owned())
}

/// Only the last `size` bits of the vector count.
fn ctr<C: KeyInit + BlockEncrypt>(call: &Call<'_>) -> Bytes {
    let cipher = C::new_from_slice(call.part(0)).map_err(say)?;
    let start = <[u8; 16]>::try_from(call.part(2))
        .map_err(|_bad| "AES-CTR needs a `counter` of 16 bytes".to_owned())?;
    if !(1..=128).contains(&call.size) {
        return Err("the counter has 1 to 128 bits".to_owned());
    }
    let start = u128::from_be_bytes(start);
    let counted = u128::MAX >> (128 - call.size);
    let mut data = call.part(1).to_vec();
    for (chunk, number) in data.chunks_mut(16).zip(0u128..) {
        let counter = start & !counted | start.wrapping_add(number) & counted;
        let mut block = aes::cipher::Block::<C>::clone_from_slice(&counter.to_be_bytes());
        cipher.encrypt_block(&mut block);
        chunk.iter_mut().zip(block).for_each(|(byte, key)| *byte ^= key);
    }
    Ok(data)
}

fn gcm<C>(call: &Call<'_>) -> Bytes
where
    AesGcm<C, U12>: KeyInit + AeadInPlace<NonceSize = U12>,
{
    let cipher = <AesGcm<C, U12> as KeyInit>::new_from_slice(call.part(0)).map_err(say)?;
    let vector = call.part(2);
    if vector.len() != 12 {
        return Err("invalid initialization vector length, it must be 12 bytes".to_owned());
    }
    let size = usize::try_from(call.size / 8).unwrap_or(usize::MAX);
    if !(4..=16).contains(&size) {
        return Err("invalid tag length".to_owned());
    }
    let seal = |data: &mut Vec<u8>| {
        let tag = cipher.encrypt_in_place_detached(Nonce::from_slice(vector), call.part(3), data);
        tag.map_err(say)
    };
    let mut data = call.part(1).to_vec();
    if call.what == "encrypt" {
        let tag = seal(&mut data)?;
        data.extend_from_slice(&tag[..size]);
        return Ok(data);
    }
    let text =
        data.len().checked_sub(size).ok_or("the data is shorter than its authentication tag")?;
    let tag = data.split_off(text);
    // The same key stream turns it back. Doing that twice gives the tag, however long a part of it is sent.
    seal(&mut data)?;
    let plain = data.clone();
    let expected = seal(&mut data)?;
    if expected[..size] == tag[..] { Ok(plain) } else { Err("could not decrypt".to_owned()) }
}

/// Password and salt.
fn pbkdf2(call: &Call<'_>) -> Bytes {
    let mut bytes = vec![0; usize::try_from(call.size / 8).unwrap_or(0).min(1 << 16)];
    let (password, salt) = (call.part(0), call.part(1));
    let blocks = bytes.len().div_ceil(if call.hash == "sha1" { 20 } else { 32 }).max(1);
    let most = (ROUNDS_MAX / blocks).saturating_sub(salt.len() / 64);
    if !(1..=most).contains(&(call.rounds as usize)) {
        return Err(format!("with this length and salt, iterations must be between 1 and {most}"));
    }
    match call.hash {
        "sha1" => pbkdf2::pbkdf2_hmac::<Sha1>(password, salt, call.rounds, &mut bytes),
        "sha256" => pbkdf2::pbkdf2_hmac::<Sha256>(password, salt, call.rounds, &mut bytes),
        "sha384" => pbkdf2::pbkdf2_hmac::<Sha384>(password, salt, call.rounds, &mut bytes),
        "sha512" => pbkdf2::pbkdf2_hmac::<Sha512>(password, salt, call.rounds, &mut bytes),
        other => return Err(format!("unsupported hash {other}")),
    }
    Ok(bytes)
}

// ---- Elliptic curves ----

/// A curve's functions: its crate, and how many bytes a number of it has.
macro_rules! curve {
    ($name:ident, $size:literal) => {
        fn $name(call: &Call<'_>) -> Bytes {
            use $name::ecdsa::{Signature, SigningKey, VerifyingKey};
            use $name::elliptic_curve::sec1::ToEncodedPoint as _;
            use $name::{PublicKey, SecretKey};

            let private = || SecretKey::from_pkcs8_der(call.part(0)).map_err(say);
            let public = |part| PublicKey::from_public_key_der(call.part(part)).map_err(say);
            let as_spki = |key: PublicKey| Ok(key.to_public_key_der().map_err(say)?.into_vec());
            let as_pkcs8 =
                |key: SecretKey| Ok(key.to_pkcs8_der().map_err(say)?.as_bytes().to_vec());
            // Shorter hashes than half a number are taken as if zeros stood before them.
            let hashed = |data: &[u8]| {
                let hash = digest(call.hash, None, data)?;
                let missing = usize::saturating_sub($size, hash.len());
                Ok::<_, String>([vec![0; missing], hash].concat())
            };
            match call.what {
                "generate" => as_pkcs8(SecretKey::random(&mut OsRng)),
                "public" => as_spki(private()?.public_key()),
                "check" => public(0).and_then(as_spki),
                "point" => Ok(public(0)?.to_encoded_point(false).as_bytes().to_vec()),
                "of point" => as_spki(PublicKey::from_sec1_bytes(call.part(0)).map_err(say)?),
                "number" => Ok(private()?.to_bytes().to_vec()),
                "of number" => as_pkcs8(SecretKey::from_slice(call.part(0)).map_err(say)?),
                "derive" => {
                    let (mine, theirs) = (private()?.to_nonzero_scalar(), public(1)?);
                    let shared = $name::ecdh::diffie_hellman(mine, theirs.as_affine());
                    Ok(shared.raw_secret_bytes().to_vec())
                }
                "sign" => {
                    let key = SigningKey::from_slice(&private()?.to_bytes()).map_err(say)?;
                    let signature: Signature =
                        key.sign_prehash(&hashed(call.part(1))?).map_err(say)?;
                    Ok(signature.to_bytes().to_vec())
                }
                "verify" => {
                    let point = public(0)?.to_encoded_point(false);
                    let key = VerifyingKey::from_encoded_point(&point).map_err(say)?;
                    let signature = Signature::from_slice(call.part(1));
                    let hash = hashed(call.part(2))?;
                    Ok(truth(signature.is_ok_and(|s| key.verify_prehash(&hash, &s).is_ok())))
                }
                _ => Err(call.unknown()),
            }
        }
    };
}

curve!(p256, 32);
curve!(p384, 48);
curve!(p521, 66);

// ---- RSA ----

fn rsa(call: &Call<'_>) -> Bytes {
    let private = || RsaPrivateKey::from_pkcs8_der(call.part(0)).map_err(say);
    let public = || RsaPublicKey::from_public_key_der(call.part(0)).map_err(say);
    let as_pkcs8 = |key: &RsaPrivateKey| Ok(key.to_pkcs8_der().map_err(say)?.as_bytes().to_vec());
    let as_spki = |key: &RsaPublicKey| Ok(key.to_public_key_der().map_err(say)?.into_vec());
    let number = |part| BigUint::from_bytes_be(call.part(part));
    match (call.what, call.of) {
        ("generate", _) => {
            if !(256..=RSA_BITS_MAX).contains(&call.size) {
                return Err(format!("keys have 256 to {RSA_BITS_MAX} bits"));
            }
            let bits = usize::try_from(call.size).unwrap_or(0);
            let key = RsaPrivateKey::new_with_exp(&mut OsRng, bits, &number(0)).map_err(say)?;
            as_pkcs8(&key)
        }
        ("public", _) => as_spki(private()?.as_ref()),
        ("check", _) => as_spki(&public()?),
        ("numbers", _) => {
            let key = public()?;
            Ok(listed(&[key.n(), key.e()]))
        }
        ("private numbers", _) => private_numbers(&private()?),
        ("of numbers", _) if call.parts.len() == 2 => {
            as_spki(&RsaPublicKey::new(number(0), number(1)).map_err(say)?)
        }
        ("of numbers", _) => {
            let primes = vec![number(3), number(4)];
            let key = RsaPrivateKey::from_components(number(0), number(1), number(2), primes);
            as_pkcs8(&key.map_err(say)?)
        }
        ("encrypt", "RSA-OAEP") => {
            public()?.encrypt(&mut OsRng, oaep(call)?, call.part(1)).map_err(say)
        }
        ("decrypt", "RSA-OAEP") => private()?.decrypt(oaep(call)?, call.part(1)).map_err(say),
        ("sign", "RSA-PSS") => {
            let hash = digest(call.hash, None, call.part(1))?;
            private()?.sign_with_rng(&mut OsRng, pss(call)?, &hash).map_err(say)
        }
        ("sign", "RSASSA-PKCS1-v1_5") => {
            let hash = digest(call.hash, None, call.part(1))?;
            private()?.sign(pkcs1(call)?, &hash).map_err(say)
        }
        ("verify", "RSA-PSS") => {
            let hash = digest(call.hash, None, call.part(2))?;
            Ok(truth(public()?.verify(pss(call)?, &hash, call.part(1)).is_ok()))
        }
        ("verify", "RSASSA-PKCS1-v1_5") => {
            let hash = digest(call.hash, None, call.part(2))?;
            Ok(truth(public()?.verify(pkcs1(call)?, &hash, call.part(1)).is_ok()))
        }
        _ => Err(call.unknown()),
    }
}

/// Numbers behind their lengths in two bytes.
fn listed(numbers: &[&BigUint]) -> Vec<u8> {
    let mut list = Vec::new();
    for number in numbers {
        let bytes = number.to_bytes_be();
        list.extend(u16::try_from(bytes.len()).unwrap_or(u16::MAX).to_be_bytes());
        list.extend(bytes);
    }
    list
}

/// In the order of a JWK: n, e, d, p, q, dp, dq, qi.
fn private_numbers(key: &RsaPrivateKey) -> Bytes {
    let [p, q] = key.primes() else { return Err("the key has more than two primes".to_owned()) };
    let one = BigUint::from(1u8);
    let inverse = key.crt_coefficient().ok_or("the key has no coefficient")?;
    let (dp, dq) = (key.d() % (p - &one), key.d() % (q - &one));
    Ok(listed(&[key.n(), key.e(), key.d(), p, q, &dp, &dq, &inverse]))
}

fn oaep(call: &Call<'_>) -> Result<Oaep, String> {
    let mut padding = match call.hash {
        "sha1" => Oaep::new::<Sha1>(),
        "sha256" => Oaep::new::<Sha256>(),
        "sha384" => Oaep::new::<Sha384>(),
        "sha512" => Oaep::new::<Sha512>(),
        other => return Err(format!("unsupported hash {other}")),
    };
    let label = call.part(2);
    if !label.is_empty() {
        let text = String::from_utf8(label.to_vec());
        padding.label = Some(text.map_err(|_bad| "the label is not text in UTF-8")?);
    }
    Ok(padding)
}

fn pss(call: &Call<'_>) -> Result<Pss, String> {
    let salt = usize::try_from(call.size).unwrap_or(usize::MAX);
    Ok(match call.hash {
        "sha1" => Pss::new_with_salt::<Sha1>(salt),
        "sha256" => Pss::new_with_salt::<Sha256>(salt),
        "sha384" => Pss::new_with_salt::<Sha384>(salt),
        "sha512" => Pss::new_with_salt::<Sha512>(salt),
        other => return Err(format!("unsupported hash {other}")),
    })
}

fn pkcs1(call: &Call<'_>) -> Result<Pkcs1v15Sign, String> {
    Ok(match call.hash {
        "sha1" => Pkcs1v15Sign::new::<Sha1>(),
        "sha256" => Pkcs1v15Sign::new::<Sha256>(),
        "sha384" => Pkcs1v15Sign::new::<Sha384>(),
        "sha512" => Pkcs1v15Sign::new::<Sha512>(),
        other => return Err(format!("unsupported hash {other}")),
    })
}
