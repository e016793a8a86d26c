//! Per-VU state for samples: metadata and traffic.

use std::collections::BTreeMap;

use crate::error::HostCallError;

/// Size limit of a VU's metadata.
const METADATA_BYTES_MAX: usize = 1 << 20;

/// Numbers of bytes.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    pub(crate) sent: f64,
    pub(crate) received: f64,
}

/// Per-VU state that only samples need, keyed by VU number.
#[derive(Debug, Default)]
pub(crate) struct SampledVus {
    /// Bytes sent and received in the running iteration. k6 has one sample of each for an
    /// iteration, not for a request.
    pub(crate) traffic: BTreeMap<u64, Traffic>,
    pub(crate) metadata: BTreeMap<u64, BTreeMap<String, String>>,
}

impl SampledVus {
    /// Sets an entry of a VU's metadata, or removes it if `value` is `None`.
    pub(crate) fn set_metadata(
        &mut self,
        vu: u64,
        name: String,
        value: Option<String>,
    ) -> Result<(), HostCallError> {
        let entries = self.metadata.entry(vu).or_default();
        entries.remove(&name);
        let Some(value) = value else { return Ok(()) };

        let used_bytes: usize = entries.iter().map(|(name, value)| name.len() + value.len()).sum();
        if used_bytes + name.len() + value.len() > METADATA_BYTES_MAX {
            return Err(HostCallError::MetadataTooLarge { limit_mib: METADATA_BYTES_MAX >> 20 });
        }
        entries.insert(name, value);
        Ok(())
    }
}
