//! The messages of an NTLMv2 login (MS-NLMP).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyperscale_model::Outcome;
use hyperscale_net::{Failure, clock};
use ntlmclient::{
    ChallengeMessage, Flags, Message, NegotiateMessage, OsVersion, TargetInfoEntry, TargetInfoType,
};

use crate::http::auth::Credentials;

/// The library panics if a field exceeds 64 KiB. Real challenges and names are far smaller.
const INPUT_BYTES_MAX: usize = 16 << 10;
/// The library expects room for the version field, which servers may omit.
const CHALLENGE_BYTES_MIN: usize = 56;
/// Windows counts time in ticks of 100 ns since the year 1601.
const TICKS_PER_MS: i64 = 10_000;
const UNIX_EPOCH_TICKS: i64 = 116_444_736_000_000_000;

/// HTTP neither signs nor seals messages, but the default policy of Windows demands 128-bit keys.
const FLAGS: Flags = Flags::NEGOTIATE_UNICODE
    .union(Flags::NEGOTIATE_OEM)
    .union(Flags::REQUEST_TARGET)
    .union(Flags::NEGOTIATE_NTLM)
    .union(Flags::NEGOTIATE_ALWAYS_SIGN)
    .union(Flags::NEGOTIATE_NTLM2_KEY)
    .union(Flags::NEGOTIATE_TARGET_INFO)
    .union(Flags::NEGOTIATE_128BIT)
    .union(Flags::NEGOTIATE_56BIT);

#[derive(Debug, thiserror::Error)]
pub(super) enum NtlmError {
    #[error("the server's challenge is not Base64: {0}")]
    Base64(#[from] base64::DecodeError),
    #[error("the server's challenge is invalid: {0}")]
    Parse(#[from] ntlmclient::ParsingError),
    #[error("the server sent no challenge")]
    NoChallenge,
    #[error("the challenge or the user name has more than {INPUT_BYTES_MAX} bytes")]
    TooLong,
    #[error(transparent)]
    Encode(#[from] ntlmclient::StoringError),
    #[error("the server closed the connection after its challenge; NTLM needs keep-alive")]
    Closed,
}

impl From<NtlmError> for Failure {
    fn from(error: NtlmError) -> Self {
        Self::new(Outcome::Protocol, format!("cannot log in with NTLM: {error}"))
    }
}

/// Returns the first message of a login, in Base64.
pub(super) fn negotiate_message() -> Result<String, NtlmError> {
    let message = Message::Negotiate(NegotiateMessage {
        flags: FLAGS,
        supplied_domain: String::new(),
        supplied_workstation: String::new(),
        os_version: OsVersion::default(),
    });
    Ok(STANDARD.encode(message.to_bytes()?))
}

/// Returns the message that responds to a challenge. Both are in Base64.
pub(super) fn authenticate_message(
    challenge: &str,
    credentials: &Credentials,
) -> Result<String, NtlmError> {
    if challenge.len().max(credentials.user.len()) > INPUT_BYTES_MAX {
        return Err(NtlmError::TooLong);
    }
    let mut bytes = STANDARD.decode(challenge)?;
    bytes.resize(bytes.len().max(CHALLENGE_BYTES_MIN), 0);
    let Message::Challenge(challenge) = Message::try_from(bytes.as_slice())? else {
        return Err(NtlmError::NoChallenge);
    };

    let account = windows_account(credentials, &challenge.target_name);
    let target_info: Vec<u8> =
        challenge.target_information.iter().flat_map(TargetInfoEntry::to_bytes).collect();
    let server_time = server_time(&challenge);
    let time = server_time
        .unwrap_or_else(|| UNIX_EPOCH_TICKS + clock::wall_millis().cast_signed() * TICKS_PER_MS);
    let mut response =
        ntlmclient::respond_challenge_ntlm_v2(challenge.challenge, &target_info, time, &account);

    // No key is exchanged, and the library would send this one unencrypted.
    response.session_key.clear();
    // A server that sends its time expects no LM response (section 3.1.5.1.2).
    if server_time.is_some() {
        response.lm_response.fill(0);
    }
    Ok(STANDARD.encode(response.to_message(&account, "", challenge.flags & FLAGS).to_bytes()?))
}

/// Reads `DOMAIN\user` or `user@domain`. As in k6, any other user is in the server's domain.
fn windows_account(credentials: &Credentials, server_domain: &str) -> ntlmclient::Credentials {
    let user = credentials.user.as_str();
    let default_domain = if user.contains('@') { "" } else { server_domain };
    let (domain, username) = user.split_once('\\').unwrap_or((default_domain, user));
    ntlmclient::Credentials {
        username: username.to_owned(),
        password: credentials.password.clone(),
        domain: domain.to_owned(),
    }
}

fn server_time(challenge: &ChallengeMessage) -> Option<i64> {
    let mut entries = challenge.target_information.iter();
    let entry = entries.find(|entry| matches!(entry.entry_type, TargetInfoType::Timestamp))?;
    Some(i64::from_le_bytes(*entry.data.first_chunk()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A challenge from the domain `D`, without a version field.
    const CHALLENGE: &str =
        "TlRMTVNTUAACAAAAAgACADAAAAAFAogAMTIzNDU2NzgAAAAAAAAAAAQABAAyAAAARAAAAAAA";

    #[test]
    fn the_domain_comes_from_the_user_name_or_else_from_the_server() {
        for (user, domain_and_user) in [("ann", "Dann"), ("X\\ann", "Xann"), ("ann@x", "\0ann@x")] {
            let credentials = Credentials { user: user.to_owned(), password: "pw".to_owned() };

            let message = authenticate_message(CHALLENGE, &credentials).unwrap();

            // These fields end the message, unless it reveals the session key.
            let end: Vec<u8> = domain_and_user.encode_utf16().flat_map(u16::to_le_bytes).collect();
            assert!(STANDARD.decode(message).unwrap().ends_with(&end), "{user}");
        }
    }

    #[test]
    fn an_invalid_challenge_is_an_error() {
        let credentials = Credentials { user: "ann".to_owned(), password: "pw".to_owned() };
        let oversized = format!("{CHALLENGE}{}", "A".repeat(100_000));

        for challenge in ["?", "AAAA", &CHALLENGE[..16], oversized.as_str()] {
            assert!(authenticate_message(challenge, &credentials).is_err());
        }
    }
}
