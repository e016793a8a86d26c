//! Derives [`Capabilities`] from the tables of keys and functions.
//!
//! A worker would ignore an option that it does not know. So a plan lists the keys, choices, and
//! functions that it uses, and a worker lists those that it supports.

use hyperscale_plan::expr::functions::{SIGNATURES, Signature};
use hyperscale_plan::expr::{Expr, Function};
use hyperscale_plan::{Capabilities, Workflow, walk};
use hyperscale_protocol::Registry;
use hyperscale_protocol::spec::{Key, Kind, Section};

use crate::keys::{keys_of, sections};

// New uses of older keys do not show in the tables, so they are named here.

/// A capture that applies `regex` to a `header`.
pub(crate) const HEADER_REGEX: &str = "capture.header=regex";
/// An entry of `resources` that starts with `!`.
pub(crate) const EXCLUDED_RESOURCES: &str = "step.resources=exclude";
/// Origins that get the default credentials, or that an override has replaced.
pub(crate) const BOUND_ORIGINS: &str = "net.origins";

/// Returns the keys, choices, functions, and protocols that this build can run.
#[must_use]
pub fn supported_capabilities(protocols: Registry) -> Capabilities {
    let mut supported = Capabilities::default();
    for section in sections(protocols) {
        for key in keys_of(protocols, section) {
            add_key(&mut supported, section, key, &|_choice| true);
        }
    }
    for signature in &SIGNATURES {
        supported.insert_entry("function", function_entry(signature));
    }
    supported.insert(Capabilities::LONG_GRACEFUL_STOP);
    supported.insert(Capabilities::DIRECTED);
    supported.insert(Capabilities::CIPHER_SUITES);
    supported.insert(HEADER_REGEX);
    supported.insert(EXCLUDED_RESOURCES);
    supported.insert(BOUND_ORIGINS);

    // Every build has the tables of all protocols, also of those whose code it lacks.
    for protocol in protocols.0.iter().filter(|protocol| protocol.unavailable_reason().is_some()) {
        supported.remove(&format!("step.{}", protocol.name()));
    }
    supported
}

/// Adds a key, and each of its choices for which `is_chosen` is true.
pub(crate) fn add_key(
    capabilities: &mut Capabilities,
    section: &Section,
    key: &Key,
    is_chosen: &dyn Fn(&str) -> bool,
) {
    capabilities.insert_entry(section.name, key.name);
    for choice in choices(&key.kind).into_iter().filter(|choice| is_chosen(choice)) {
        capabilities.insert_entry(section.name, &format!("{}={choice}", key.name));
    }
}

/// Adds the functions that workers must evaluate. The compiler has evaluated the constant calls.
pub(crate) fn add_functions(needs: &mut Capabilities, workflows: &[Workflow]) {
    for workflow in workflows {
        walk::expressions(workflow, &mut |expr| {
            if let Expr::Call(function, _) = expr
                && let Some(signature) =
                    SIGNATURES.iter().find(|signature| signature.function == *function)
            {
                needs.insert_entry("function", function_entry(signature));
            }
        });
    }
}

/// A function that shares its name with an older one needs a capability of its own.
fn function_entry(signature: &Signature) -> &'static str {
    match signature.function {
        Function::RandomStringFrom => "random_string=alphabet",
        _ => signature.name,
    }
}

fn choices(kind: &Kind) -> Vec<&'static str> {
    match kind {
        Kind::Choice(choices) => choices.to_vec(),
        Kind::List(item) | Kind::Map(item) => choices(item),
        Kind::OneOf(alternatives) => alternatives.iter().flat_map(choices).collect(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_protocol::spec::{Spec, key, sub};
    use hyperscale_protocol::{Answer, Files, Protocol, Registered, Shared, VuContext};

    use super::*;
    use crate::{CompileOptions, compile, no_scripts};

    /// A protocol as a later release might add it, without a word about capabilities.
    struct Pigeon;

    impl Protocol for Pigeon {
        const SPEC: Spec = Spec {
            key: key("pigeon", sub("pigeon"), "", ""),
            section: &Section {
                name: "pigeon",
                heading: "",
                anchor: "",
                doc: "",
                required: &[],
                keys: &[
                    key("speed", Kind::Choice(&["slow", "fast"]), "", ""),
                    key("ring", Kind::Text, "", ""),
                ],
            },
            ..Spec::DEFAULT
        };
        type Core = ();
        type Session = ();
        type Call = ();

        fn core(_: &Shared) {}

        fn prepare(
            _: &serde_json::Value,
            _: &Files,
        ) -> Result<(), hyperscale_protocol::PrepareError> {
            Ok(())
        }

        fn session(_: &std::rc::Rc<()>) {}

        async fn call(
            _: &mut (),
            _: &(),
            _: VuContext<'_>,
            _: &mut Answer<'_>,
        ) -> Result<hyperscale_model::Outcome, hyperscale_net::Failure> {
            unreachable!("the test only compiles")
        }
    }

    static WITH_PIGEON: Registry = Registry(&[&Registered::of::<Pigeon>()]);

    fn needs_of(step: &str) -> Capabilities {
        let test = format!(
            "
workflows:
  main:
    load: once
    steps:
      - {step}
"
        );
        let options = CompileOptions {
            protocols: WITH_PIGEON,
            name: "test.yaml",
            sets: &[],
            environment: &|_| None,
            read_file: &|path, _| Err(format!("no file {path}").into()),
            read_script: &no_scripts,
        };
        compile(test.as_bytes(), &options).unwrap().plan.needs
    }

    #[test]
    fn a_test_needs_the_new_entries_that_it_uses() {
        let needs = needs_of("pigeon: { speed: fast }");

        assert_eq!(
            Vec::from_iter(needs.names()),
            ["pigeon.speed", "pigeon.speed=fast", "step.pigeon"]
        );
        assert!(supported_capabilities(WITH_PIGEON).covers(&needs));
        assert!(!supported_capabilities(Registry::default()).covers(&needs));
    }

    #[test]
    fn a_step_that_stays_on_its_page_needs_a_capability() {
        let needs = needs_of("{ get: http://localhost/, page: false }");

        assert_eq!(Vec::from_iter(needs.names()), ["step.page"]);
    }

    #[test]
    fn a_test_that_earlier_releases_know_needs_nothing() {
        assert_eq!(needs_of("get: http://localhost/${uuid()}"), Capabilities::default());
    }

    #[test]
    fn a_build_without_the_code_of_a_protocol_does_not_support_it() {
        static LACKING: Registry = Registry(&[&Registered::lacking(&Pigeon::SPEC, "birds")]);

        assert!(!supported_capabilities(LACKING).contains("step.pigeon"));
    }
}
