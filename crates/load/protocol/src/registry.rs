//! The protocols of a build, by name.

use std::collections::BTreeMap;
use std::rc::Rc;

use serde_json::Value;
use serde_json::value::RawValue;
use url::Url;

use crate::prepare_error::PrepareError;
use crate::protocol::{Files, Protocol};
use crate::script::CountedAs;
use crate::sessions::{AnyCall, TypedCall};
use crate::spec::Spec;

/// All protocols but HTTP, whose steps have keys of their own.
#[derive(Debug, Clone, Copy, Default)]
pub struct Registry(pub &'static [&'static Registered]);

type Prepare = fn(&Value, &Files) -> Result<Rc<dyn AnyCall>, PrepareError>;

/// A type-erased protocol.
///
/// Export an entry as a `static`. With a `const`, the protocol's async code would be compiled in the
/// crate that lists all protocols, which would repeat the generic code that it uses.
#[derive(Debug)]
pub struct Registered {
    /// Its keys and metrics.
    pub spec: &'static Spec,
    /// The Cargo feature that this build lacks to run its steps.
    missing_feature: Option<&'static str>,
    prepare: Prepare,
    ping: fn(&Url) -> Option<Value>,
    counts: fn(&Value) -> CountedAs,
    child_cpu_share: fn(Option<f64>) -> Option<u16>,
}

/// Defines `PROTOCOL`, the entry of a protocol that needs a feature. Its `Spec` is in every build.
#[macro_export]
macro_rules! optional {
    ($feature:literal, $protocol:ty, $spec:path) => {
        /// The entry for the registry.
        #[cfg(feature = $feature)]
        pub static PROTOCOL: $crate::Registered = $crate::Registered::of::<$protocol>();
        /// The entry for the registry, which refuses all steps.
        #[cfg(not(feature = $feature))]
        pub static PROTOCOL: $crate::Registered = $crate::Registered::lacking(&$spec, $feature);
    };
}

impl Registry {
    /// The protocol whose steps have this key.
    #[must_use]
    pub fn find(self, name: &str) -> Option<&'static Registered> {
        self.0.iter().copied().find(|protocol| protocol.name() == name)
    }

    /// The keys and metrics of each protocol.
    pub fn specs(self) -> impl Iterator<Item = &'static Spec> {
        self.0.iter().map(|protocol| protocol.spec)
    }

    /// Returns the sum of [`Protocol::child_cpu_share`] over all protocols.
    #[must_use]
    pub fn child_cpu_share(self, quota: Option<f64>) -> Option<u16> {
        self.0.iter().map(|protocol| (protocol.child_cpu_share)(quota)).sum()
    }

    /// A step that shows whether the server of a URL responds; `None` if no protocol supports the
    /// URL.
    ///
    /// # Errors
    /// If the URL is incomplete or invalid.
    #[must_use]
    pub fn ping(self, url: &Url) -> Option<Result<Rc<dyn AnyCall>, PrepareError>> {
        for protocol in self.0 {
            if protocol.spec.schemes.contains(&url.scheme())
                && let Some(keys) = (protocol.ping)(url)
            {
                return Some(protocol.prepare(&keys, &Files::new()));
            }
        }
        None
    }
}

impl Registered {
    /// The entry of a protocol.
    #[must_use]
    pub const fn of<P: Protocol>() -> Self {
        Self {
            spec: &P::SPEC,
            missing_feature: None,
            prepare: |keys, files| Ok(Rc::new(TypedCall::<P>(P::prepare(keys, files)?))),
            ping: P::ping,
            counts: P::counts,
            child_cpu_share: P::child_cpu_share,
        }
    }

    /// The entry of a protocol whose feature is disabled: only its keys are known.
    #[must_use]
    pub const fn lacking(spec: &'static Spec, feature: &'static str) -> Self {
        Self {
            spec,
            missing_feature: Some(feature),
            prepare: |_, _| Err(PrepareError::MissingFeature("")), // `Self::prepare` refuses first.
            ping: |_| Some(Value::Null),
            counts: |_| CountedAs::Message,
            child_cpu_share: |_| Some(0),
        }
    }

    /// The key of its steps.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        self.spec.key.name
    }

    /// The reason why this build cannot run its steps, if it cannot.
    #[must_use]
    pub fn unavailable_reason(&self) -> Option<String> {
        self.missing_feature.map(hyperscale_model::built_without)
    }

    /// Parses the keys of a step as [`Self::prepare`] takes them.
    ///
    /// # Errors
    ///
    /// If the text is not a JSON object.
    pub fn read_keys(&self, text: &str) -> serde_json::Result<Value> {
        let verbatim = self.spec.verbatim;
        if verbatim.is_empty() {
            return serde_json::from_str(text);
        }

        // Verbatim keys keep their JSON text as a string, because parsing would round numbers.
        let texts: BTreeMap<String, &RawValue> = serde_json::from_str(text)?;
        let values = texts.into_iter().map(|(name, value)| {
            let value = match value.get() {
                text if text != "null" && verbatim.contains(&name.as_str()) => text.into(),
                text => serde_json::from_str::<Value>(text)?,
            };
            Ok((name, value))
        });
        values.collect::<Result<_, _>>().map(Value::Object)
    }

    /// See [`Protocol::prepare`].
    ///
    /// # Errors
    /// If a value is invalid, or this build lacks the protocol's feature.
    pub fn prepare(&self, keys: &Value, files: &Files) -> Result<Rc<dyn AnyCall>, PrepareError> {
        match self.missing_feature {
            Some(feature) => Err(PrepareError::MissingFeature(feature)),
            None => (self.prepare)(keys, files),
        }
    }

    /// See [`Protocol::counts`].
    #[must_use]
    pub fn counts(&self, keys: &Value) -> CountedAs {
        (self.counts)(keys)
    }
}
