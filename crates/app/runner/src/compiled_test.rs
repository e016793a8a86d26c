//! A test of any language, ready to run.

use hyperscale_k6::Script;
use hyperscale_yaml::Compiled;

/// A compiled test file, k6 script, or locustfile.
pub struct Test {
    /// The plan, with its files and secrets.
    pub compiled: Compiled,
    /// For a k6 script, the state that its end-of-test summary needs.
    pub script: Option<Script>,
    /// For a locustfile, the process that has read it.
    pub locustfile: Option<hyperscale_locust::Locustfile>,
}

impl From<Compiled> for Test {
    fn from(compiled: Compiled) -> Self {
        Self { compiled, script: None, locustfile: None }
    }
}
