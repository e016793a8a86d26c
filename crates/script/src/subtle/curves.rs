//! ECDSA and ECDH. Private keys are passed as PKCS#8, and public keys as SPKI.

/// Defines a module with the operations of a curve, from the curve's crate and its scalar size.
macro_rules! curve {
    ($curve:ident, $scalar_bytes:literal) => {
        pub(super) mod $curve {
            use ecdsa::signature::hazmat::{PrehashSigner, PrehashVerifier};
            use $curve::ecdsa::{Signature, SigningKey, VerifyingKey};
            use $curve::elliptic_curve::Generate as _;
            use $curve::elliptic_curve::sec1::ToSec1Point as _;
            use $curve::pkcs8::{
                DecodePrivateKey, DecodePublicKey, EncodePrivateKey, EncodePublicKey,
            };
            use $curve::{PublicKey, SecretKey};

            use crate::digests::digest;
            use crate::subtle::call::{Call, encode_bool};
            use crate::subtle::error::{Result, library_error};

            pub(crate) fn run(call: &Call<'_>) -> Result<Vec<u8>> {
                let [key] = call.inputs();
                match call.operation {
                    "generate" => to_pkcs8(SecretKey::try_generate().map_err(library_error)?),
                    "public" => to_spki(private_key(key)?.public_key()),
                    "check" => to_spki(public_key(key)?),

                    // These export and import a public key as a point, which is written without
                    // compression, and a private key as a scalar.
                    "point" => Ok(public_key(key)?.to_sec1_point(false).as_bytes().to_vec()),
                    "of point" => to_spki(PublicKey::from_sec1_bytes(key).map_err(library_error)?),
                    "number" => Ok(private_key(key)?.to_bytes().to_vec()),
                    "of number" => to_pkcs8(SecretKey::from_slice(key).map_err(library_error)?),

                    "derive" => derive_shared_secret(call),
                    "sign" => sign(call),
                    "verify" => verify(call).map(encode_bool),
                    _ => Err(call.unsupported()),
                }
            }

            fn derive_shared_secret(call: &Call<'_>) -> Result<Vec<u8>> {
                let [own_key, peer_key] = call.inputs();
                let scalar = private_key(own_key)?.to_nonzero_scalar();
                let peer_key = public_key(peer_key)?;

                let secret = $curve::ecdh::diffie_hellman(scalar, peer_key.as_affine());
                Ok(secret.raw_secret_bytes().to_vec())
            }

            fn sign(call: &Call<'_>) -> Result<Vec<u8>> {
                let [key, data] = call.inputs();
                let scalar = private_key(key)?.to_bytes();
                let key = SigningKey::from_slice(&scalar).map_err(library_error)?;

                let hash = padded_hash(call.hash, data)?;
                let signature: Signature = key.sign_prehash(&hash).map_err(library_error)?;
                Ok(signature.to_bytes().to_vec())
            }

            /// A malformed key is an error, but a malformed signature only fails to verify.
            fn verify(call: &Call<'_>) -> Result<bool> {
                let [key, signature, data] = call.inputs();
                let point = public_key(key)?.to_sec1_point(false);
                let key = VerifyingKey::from_sec1_point(&point).map_err(library_error)?;

                let hash = padded_hash(call.hash, data)?;
                let Ok(signature) = Signature::from_slice(signature) else { return Ok(false) };
                Ok(key.verify_prehash(&hash, &signature).is_ok())
            }

            /// Hashes the data. A hash that is shorter than a scalar gets leading zeros.
            fn padded_hash(algorithm: &str, data: &[u8]) -> Result<Vec<u8>> {
                let hash = digest(algorithm, None, data).map_err(library_error)?;
                let padding = usize::saturating_sub($scalar_bytes, hash.len());
                Ok([vec![0; padding], hash].concat())
            }

            fn private_key(pkcs8: &[u8]) -> Result<SecretKey> {
                SecretKey::from_pkcs8_der(pkcs8).map_err(library_error)
            }

            fn public_key(spki: &[u8]) -> Result<PublicKey> {
                PublicKey::from_public_key_der(spki).map_err(library_error)
            }

            fn to_pkcs8(key: SecretKey) -> Result<Vec<u8>> {
                Ok(key.to_pkcs8_der().map_err(library_error)?.as_bytes().to_vec())
            }

            fn to_spki(key: PublicKey) -> Result<Vec<u8>> {
                Ok(key.to_public_key_der().map_err(library_error)?.into_vec())
            }
        }
    };
}

curve!(p256, 32);
curve!(p384, 48);
curve!(p521, 66);
