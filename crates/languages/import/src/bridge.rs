//! Conversions for the readers that return their errors as strings.

// BRIDGE
impl From<crate::request::HeaderError> for String {
    fn from(error: crate::request::HeaderError) -> Self {
        error.to_string()
    }
}

// BRIDGE
impl From<crate::capture::UnsupportedPattern> for String {
    fn from(error: crate::capture::UnsupportedPattern) -> Self {
        error.to_string()
    }
}

// BRIDGE
impl From<crate::yaml::read::YamlError> for String {
    fn from(error: crate::yaml::read::YamlError) -> Self {
        error.to_string()
    }
}
