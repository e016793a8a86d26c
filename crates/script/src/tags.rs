//! The tags that a VU attaches to its metric samples.

/// The tags of a sample: its group, the VU's tags, and its own.
#[derive(Debug)]
pub struct Tags<'a> {
    /// The group, such as `::login`.
    pub group: &'a str,
    /// Tags of the VU.
    pub vu: &'a [(String, String)],
    /// Tags passed with the sample.
    pub own: &'a [(String, String)],
}

impl Tags<'_> {
    /// The value of a tag, including the implicit tag `group`.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.given(name).or_else(|| (name == "group").then_some(self.group))
    }

    /// The value of a tag that the script or its options have set.
    #[must_use]
    pub fn given(&self, name: &str) -> Option<&str> {
        let tag = self.own.iter().chain(self.vu).find(|(key, _)| key == name);
        tag.map(|(_, value)| value.as_str())
    }
}

/// The group and the tags of a VU as they were at a call.
#[derive(Debug)]
pub struct CallTags {
    pub(crate) group: String,
    pub(crate) vu: Vec<(String, String)>,
}

impl CallTags {
    /// The tags of a sample that the call records.
    #[must_use]
    pub fn with<'a>(&'a self, own: &'a [(String, String)]) -> Tags<'a> {
        Tags { group: &self.group, vu: &self.vu, own }
    }
}
