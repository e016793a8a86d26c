//! Test length: `HYPERSCALE_E2E` selects the long forms.

/// Whether tests run in their pre-release form, or in the even longer nightly one.
pub fn is_long() -> bool {
    std::env::var("HYPERSCALE_E2E").is_ok_and(|value| value == "long") || is_nightly()
}

/// Whether tests run in their nightly form.
pub fn is_nightly() -> bool {
    std::env::var("HYPERSCALE_E2E").is_ok_and(|value| value == "nightly")
}

/// Whether the soak test runs for its full half hour.
pub fn is_soak() -> bool {
    std::env::var("HYPERSCALE_E2E").is_ok_and(|value| value == "soak")
}
