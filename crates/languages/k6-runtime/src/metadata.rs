//! Per-VU state for samples: metadata and traffic.

use std::collections::BTreeMap;

/// Size limit of a VU's metadata.
pub(crate) const METADATA_BYTES_MAX: usize = 1 << 20;

/// Per-VU state that only samples need, keyed by VU number.
#[derive(Debug, Default)]
pub(crate) struct SampledVus {
    /// Bytes sent and received in the running iteration. k6 has one sample of each for an
    /// iteration, not for a request.
    pub(crate) traffic: BTreeMap<u64, [f64; 2]>,
    pub(crate) metadata: BTreeMap<u64, BTreeMap<String, String>>,
}

impl SampledVus {
    pub(crate) fn set_metadata(
        &mut self,
        vu: u64,
        name: String,
        value: Option<String>,
    ) -> Result<(), String> {
        let all = self.metadata.entry(vu).or_default();
        all.remove(&name);
        let Some(value) = value else { return Ok(()) };
        let entries = all.iter().chain([(&name, &value)]);
        if entries.map(|(name, value)| name.len() + value.len()).sum::<usize>() > METADATA_BYTES_MAX
        {
            return Err(format!(
                "the metadata of a VU is limited to {} MiB",
                METADATA_BYTES_MAX >> 20
            ));
        }
        all.insert(name, value);
        Ok(())
    }
}
