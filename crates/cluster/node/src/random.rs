//! Random numbers from the operating system.

use crate::error::NodeError;

pub(crate) fn random() -> Result<u64, NodeError> {
    let mut bytes = [0; 8];
    fill(&mut bytes)?;
    Ok(u64::from_le_bytes(bytes))
}

pub(crate) fn fill(bytes: &mut [u8]) -> Result<(), NodeError> {
    getrandom::fill(bytes).map_err(|error| NodeError::Io {
        what: crate::error::NO_RANDOM_NUMBERS.to_owned(),
        source: error.into(),
    })
}
