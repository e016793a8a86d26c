//! The modes of AES. The operation of a call is either `encrypt` or `decrypt`.

use aes::cipher::block_padding::Pkcs7;
use aes::cipher::{
    BlockCipherDecrypt, BlockCipherEncrypt, BlockModeDecrypt, BlockModeEncrypt, KeyInit, KeyIvInit,
};
use aes::{Aes128, Aes192, Aes256};
use aes_gcm::aead::AeadInOut;
use aes_gcm::aead::consts::U12;
use aes_gcm::{AesGcm, Nonce};

use super::call::Call;
use super::error::{CryptoError, Result, library_error};

const BLOCK_BYTES: usize = 16;

/// A mode of AES for one key length.
type Mode = fn(&Call<'_>) -> Result<Vec<u8>>;

pub(super) fn run_cbc(call: &Call<'_>) -> Result<Vec<u8>> {
    run_for_key_length(call, cbc::<Aes128>, cbc::<Aes192>, cbc::<Aes256>)
}

pub(super) fn run_ctr(call: &Call<'_>) -> Result<Vec<u8>> {
    run_for_key_length(call, ctr::<Aes128>, ctr::<Aes192>, ctr::<Aes256>)
}

pub(super) fn run_gcm(call: &Call<'_>) -> Result<Vec<u8>> {
    run_for_key_length(call, gcm::<Aes128>, gcm::<Aes192>, gcm::<Aes256>)
}

fn run_for_key_length(
    call: &Call<'_>,
    aes128: Mode,
    aes192: Mode,
    aes256: Mode,
) -> Result<Vec<u8>> {
    let [key] = call.inputs();
    match key.len() {
        16 => aes128(call),
        24 => aes192(call),
        32 => aes256(call),
        bytes => Err(CryptoError::AesKeyLength { bytes }),
    }
}

fn cbc<C: KeyInit + BlockCipherEncrypt + BlockCipherDecrypt>(call: &Call<'_>) -> Result<Vec<u8>> {
    let [key, data, iv] = call.inputs();
    // The key's length has selected the cipher, so only the IV can have a wrong length.
    let invalid_iv = |_length| CryptoError::CbcIvLength;

    if call.operation == "encrypt" {
        let cipher = cbc::Encryptor::<C>::new_from_slices(key, iv).map_err(invalid_iv)?;
        return Ok(cipher.encrypt_padded_vec::<Pkcs7>(data));
    }
    let cipher = cbc::Decryptor::<C>::new_from_slices(key, iv).map_err(invalid_iv)?;
    cipher.decrypt_padded_vec::<Pkcs7>(data).map_err(|_padding| CryptoError::Padding)
}

/// Encrypts or decrypts, which is the same in this mode. Only the last `call.size` bits of the
/// counter block are incremented, and they wrap around without a carry into the others.
fn ctr<C: KeyInit + BlockCipherEncrypt>(call: &Call<'_>) -> Result<Vec<u8>> {
    let [key, data, counter_block] = call.inputs();
    let cipher = C::new_from_slice(key).map_err(library_error)?;
    let Ok(counter_block) = <[u8; BLOCK_BYTES]>::try_from(counter_block) else {
        return Err(CryptoError::CounterBlockLength);
    };
    if !(1..=u128::BITS).contains(&call.size) {
        return Err(CryptoError::CounterBits);
    }

    let initial = u128::from_be_bytes(counter_block);
    let counter_mask = u128::MAX >> (u128::BITS - call.size);
    let nonce = initial & !counter_mask;

    let mut output = data.to_vec();
    for (chunk, index) in output.chunks_mut(BLOCK_BYTES).zip(0u128..) {
        let counter = initial.wrapping_add(index) & counter_mask;
        let block = (nonce | counter).to_be_bytes();
        let mut key_stream =
            aes::cipher::Block::<C>::try_from(&block[..]).map_err(library_error)?;
        cipher.encrypt_block(&mut key_stream);
        for (byte, key_byte) in chunk.iter_mut().zip(key_stream) {
            *byte ^= key_byte;
        }
    }
    Ok(output)
}

/// Encrypts or decrypts. The ciphertext ends with an authentication tag of `call.size` bits.
fn gcm<C>(call: &Call<'_>) -> Result<Vec<u8>>
where
    AesGcm<C, U12>: KeyInit + AeadInOut<NonceSize = U12>,
{
    let [key, data, iv, additional_data] = call.inputs();
    let cipher = <AesGcm<C, U12> as KeyInit>::new_from_slice(key).map_err(library_error)?;
    let Ok(nonce) = Nonce::<U12>::try_from(iv) else { return Err(CryptoError::GcmIvLength) };
    // WebCrypto's tags have 32 to 128 bits.
    let tag_bytes = usize::try_from(call.size / 8).unwrap_or(usize::MAX);
    if !(4..=16).contains(&tag_bytes) {
        return Err(CryptoError::TagLength);
    }

    let encrypt_in_place = |buffer: &mut [u8]| {
        cipher.encrypt_inout_detached(&nonce, additional_data, buffer.into()).map_err(library_error)
    };
    let mut buffer = data.to_vec();
    if call.operation == "encrypt" {
        let full_tag = encrypt_in_place(&mut buffer)?;
        buffer.extend_from_slice(&full_tag[..tag_bytes]);
        return Ok(buffer);
    }

    let tag_start = buffer.len().checked_sub(tag_bytes).ok_or(CryptoError::MissingTag)?;
    let received_tag = buffer.split_off(tag_start);

    // The cipher's own decryption needs the full tag, but this one may be truncated. Encrypting
    // the ciphertext decrypts it, since the key stream is the same. Encrypting that plaintext then
    // yields the full tag to compare with.
    encrypt_in_place(&mut buffer)?;
    let plaintext = buffer.clone();
    let full_tag = encrypt_in_place(&mut buffer)?;
    if full_tag[..tag_bytes] != received_tag[..] {
        return Err(CryptoError::TagMismatch);
    }
    Ok(plaintext)
}
