//! Compiles a loaded script into a plan.
//!
//! The compiler first completes the *bundle*, which is the code and the options that workers get.
//! It then builds the plan, which refers to the bundle by its hash. Secrets are in neither of them.

mod extension;
mod lifecycle_calls;
mod network;
mod notices;
mod tls;
mod workflows;

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_plan::limits::METRICS_MAX;
use hyperscale_plan::{ArgumentRecorder, Load, Plan, Rounding, Secrets};
use hyperscale_script::{ARRAYS_KEY, Bundle, Dialect, Difference, SharedArray};
use hyperscale_yaml::Compiled;
use serde_json::{Value, json};

pub use self::lifecycle_calls::LifecycleCall;
use self::workflows::{Lifecycle, add_workflows};
use crate::attachments::{AttachError, Attachments, Blobs, SUBMITTED_BYTES_MAX, add_blob};
use crate::capabilities::needs_of;
use crate::describe;
use crate::duration::parse_duration_option;
use crate::environment::Variables;
use crate::error::{CompileError, OptionsError};
use crate::inspect::{Inspection, find_init_failure};
use crate::loaded::Loaded;
use crate::policies::script_policies;
use crate::scenario::{self, Scenario};
use crate::script::{SUMMARY_TIMEOUT, Script};
use crate::secrets::read_sources;
use crate::settings::{Notice, Settings};
use crate::table::{Values, is_true};
use crate::threshold::{refusals, thresholds, watched};

/// Compiles a script into a plan. `sets` override test-file settings, as in
/// `--set run.datacenters=all`.
///
/// # Errors
///
/// If its options are invalid, or its init code aborts the test.
pub fn compile(
    loaded: Loaded,
    sets: &[(String, String)],
) -> Result<(Compiled, Script), CompileError> {
    loaded.refuse_errors()?;
    let mut compiler = Compiler::new(loaded)?;
    compiler.expand_scenarios();
    // The private key is a secret, so it must be gone before the options are copied into the
    // bundle.
    let tls_auth = match compiler.options.remove("tlsAuth") {
        Some(Value::Array(entries)) => entries,
        _ => Vec::new(),
    };

    compiler.choose_dialect()?;
    compiler.classify_variables(&tls_auth)?;
    compiler.store_options()?;
    let lifecycle = compiler.choose_lifecycle()?;
    let blobs = compiler.pack_data()?;

    let compiled = compiler.build_plan(blobs, lifecycle, &tls_auth, sets)?;
    Ok((compiled, compiler.into_script()))
}

/// The state that the steps of [`compile`] share.
struct Compiler {
    name: String,
    settings: Settings,
    bundle: Bundle,
    /// What the init code has exported, declared and opened.
    inspected: Inspection,
    variables: Variables,
    /// The options from all sources.
    options: Values,
    /// The scenarios, scaled to the execution segment if there is one.
    scenarios: Vec<Scenario>,
    summary_timeout: Duration,

    /// The names of the variables whose values results may show.
    public_names: Vec<String>,
    /// The variables that are sent in the plan.
    plan_variables: BTreeMap<String, String>,
    /// The secret variables, and the key of the `SharedArray`s if they are encrypted.
    secrets: BTreeMap<String, String>,
    notices: Vec<Notice>,
    /// Warnings that are shown after all `notices`.
    warnings: Vec<String>,
}

impl Compiler {
    fn new(loaded: Loaded) -> Result<Self, CompileError> {
        // An execution segment is the part of the load that one of several processes runs.
        let segment = loaded.segment()?;
        let summary_timeout = loaded.summary_timeout()?.unwrap_or(SUMMARY_TIMEOUT);
        let whole_test = loaded.scenarios()?;
        let numbering = segment.as_ref().map(|segment| segment.numbering(&whole_test));
        let scenarios = scenario::scale_to_segment(whole_test, segment.as_ref());

        let Loaded {
            name, settings, mut bundle, inspected, variables, options, mut notices, ..
        } = loaded;
        bundle.segment = numbering;
        // A refusal is a notice for which `hyperscale k6` does not run the test, such as a duration
        // of 0.
        notices.extend(notices::scenario_refusals(&scenarios, &options));
        let warnings = Vec::from_iter(inspected.warnings.iter().cloned());

        Ok(Self {
            name,
            settings,
            bundle,
            inspected,
            variables,
            options,
            scenarios,
            summary_timeout,
            public_names: Vec::new(),
            plan_variables: BTreeMap::new(),
            secrets: BTreeMap::new(),
            notices,
            warnings,
        })
    }

    /// Sets the option `scenarios`, even if the load is given by shortcuts such as `duration`.
    fn expand_scenarios(&mut self) {
        let mut definitions = scenario::definitions(&self.options);
        if self.bundle.segment.is_some() {
            if self.scenarios.is_empty() {
                self.warnings.push("this execution segment has no load".to_owned());
            }
            // Workers read only this number from the scenario options, so only it is scaled.
            for scenario in &self.scenarios {
                if let Some(vus) = scenario.preallocated {
                    definitions[&scenario.name]["preAllocatedVUs"] = json!(vus);
                }
            }
        }
        self.options.insert("scenarios".to_owned(), Value::Object(definitions));
    }

    /// Decides whether the script behaves exactly as in k6. A user who has not chosen may expect
    /// that, and gets warnings about the differences.
    fn choose_dialect(&mut self) -> Result<(), OptionsError> {
        let chosen = extension::chosen_dialect(&self.settings, &self.options)?;
        let dialect = chosen.unwrap_or_default();
        self.bundle.dialect = dialect;
        self.bundle.warns_of_differences = chosen.is_none();
        // `settings.dialect` is that of the command, and only `hyperscale k6` reads k6's log
        // format.
        self.bundle.has_plain_log = dialect != self.settings.dialect;

        if dialect == Dialect::K6 {
            for scenario in &mut self.scenarios {
                if let Load::RampingVus { rounding, .. } = &mut scenario.load {
                    *rounding = Rounding::Reached;
                }
            }
        }

        if chosen.is_none()
            && let Some(Value::Array(tags)) = self.options.get("systemTags")
            && ["group", "scenario"].iter().any(|tag| !tags.contains(&json!(tag)))
        {
            self.warnings.push(Difference::SystemTags.warning());
        }
        Ok(())
    }

    /// Decides for each variable whether it is sent as a secret, in the plan, or in the bundle.
    fn classify_variables(&mut self, tls_auth: &[Value]) -> Result<(), OptionsError> {
        self.public_names = extension::not_secret(&self.settings, &self.options)?;
        for (name, value) in self.variables.for_vus(self.settings.is_local) {
            let is_secret = self.settings.secret_variables.contains(&name)
                || tls::is_credential(tls_auth, &value);
            if is_secret && !self.public_names.contains(&name) {
                self.secrets.insert(name, value);
            } else if !self.variables.named.contains_key(&name) {
                // Results store the plan, and should not include unrelated variables.
                self.bundle.environment.inherited.insert(name, value);
            } else if self.variables.usage.may_read(&name) {
                self.plan_variables.insert(name, value);
            }
        }
        Ok(())
    }

    /// Copies the options into the bundle: once for `exec.test.options`, and once for the workers,
    /// which read durations as milliseconds.
    fn store_options(&mut self) -> Result<(), OptionsError> {
        self.bundle.shown_options = Some(describe::for_script(&self.options, self.bundle.dialect));

        for name in ["minIterationDuration", "setupTimeout", "teardownTimeout"] {
            if let Some(value) = self.options.get_mut(name) {
                let duration = parse_duration_option(name, value)?;
                *value = json!(duration.as_secs_f64() * 1e3);
            }
        }
        self.bundle.options = Value::Object(self.options.clone());
        Ok(())
    }

    fn exports(&self, function: &str) -> bool {
        self.inspected.functions.iter().any(|exported| exported == function)
    }

    /// Decides whether `setup()` and `teardown()` run.
    fn choose_lifecycle(&mut self) -> Result<Lifecycle, CompileError> {
        let has_setup = self.exports("setup") && !is_true(&self.options, "noSetup");
        // Init code cannot use the network on the client. An empty setup() makes a worker run it.
        self.bundle.has_empty_setup = self.inspected.needs_network && !has_setup;
        let lifecycle = Lifecycle {
            setup: has_setup || self.bundle.has_empty_setup,
            teardown: self.exports("teardown") && !is_true(&self.options, "noTeardown"),
        };

        // k6 initializes its VUs before setup(), so nothing is set up for a test that cannot start.
        if self.bundle.dialect == Dialect::K6 && (lifecycle.setup || lifecycle.teardown) {
            let last_vu = self.scenarios.iter().map(Scenario::initial_vus).max().unwrap_or(0);
            let variables = self.variables.for_vus(self.settings.is_local);
            self.bundle.init_failure =
                find_init_failure(&self.bundle, &self.inspected, &variables, last_vu.into())?;
            if self.bundle.init_failure.is_some() {
                return Ok(Lifecycle { setup: false, teardown: false });
            }
        }
        Ok(lifecycle)
    }

    /// Turns the opened files and the `SharedArray`s into blobs, and lists them in the bundle.
    fn pack_data(&mut self) -> Result<Blobs, OptionsError> {
        // Local VUs run in this process. Otherwise, the blobs are uploaded to a cluster's gate.
        let is_local = self.settings.is_local;
        // This chooses what fits the size limits: everything, the arrays without the files that
        // only they need, or just the files, from which workers build the arrays again.
        let attachments = if is_local {
            Attachments::for_this_machine(&self.inspected)
        } else {
            Attachments::for_gate(&self.inspected)
        };
        if attachments == Attachments::Files {
            let limit = SUBMITTED_BYTES_MAX >> 20;
            self.warnings.push(format!(
                "the SharedArrays are not uploaded: with the files, they exceed {limit} MiB"
            ));
        }

        // An array may have parts of a variable, or values that were computed from one.
        let has_variables = !self.secrets.is_empty() || !self.plan_variables.is_empty();
        let needs_encryption =
            !is_local && has_variables && !self.inspected.arrays.all().is_empty();
        let key = if needs_encryption {
            Some(SharedArray::new_key().map_err(AttachError::Array)?)
        } else {
            None
        };

        let blobs = attachments.pack(&mut self.bundle, &self.inspected, key.as_deref())?;
        if let Some(key) = key {
            self.secrets.insert(ARRAYS_KEY.to_owned(), key);
        }
        Ok(blobs)
    }

    /// Builds the plan around the finished bundle. `blobs` has the files and arrays of the script.
    fn build_plan(
        &mut self,
        mut blobs: Blobs,
        lifecycle: Lifecycle,
        tls_auth: &[Value],
        sets: &[(String, String)],
    ) -> Result<Compiled, OptionsError> {
        let script = self.attach_bundle(&mut blobs)?;
        let dialect = self.bundle.dialect;
        let files = &self.settings.files;
        // The plan starts with the settings of `ext.hyperscale`, and the `--set` overrides in
        // `sets`.
        let (mut plan, mut secrets) = extension::base_plan(&self.name, &self.options, sets, files)?;
        plan.scripts = vec![script];
        // The policies give the result k6's rules, such as failing a test only by its thresholds.
        plan.policies = script_policies(dialect);
        plan.needs.merge(&needs_of(&self.bundle));

        self.add_thresholds(&mut plan)?;
        add_workflows(&mut plan, &self.scenarios, lifecycle, &self.options, dialect)?;

        network::apply_options(&mut plan, &self.options)?;
        network::add_source_addresses(&mut plan.net, &self.settings.list("localIPs"))?;
        tls::apply_options(&mut plan, &self.options, &mut self.warnings)?;
        // `tlsAuth` was taken out of the options to keep its private keys out of the bundle.
        tls::set_client_certificates(&mut plan, &mut secrets, tls_auth)?;

        self.add_variables_and_secrets(&mut plan, &mut secrets)?;
        plan.validate()?;
        // The empty fields are not used for scripts, whose warnings go into `Script`.
        Ok(Compiled {
            plan,
            secrets,
            blobs: blobs.into_iter().collect(),
            files: BTreeMap::new(),
            warnings: Vec::new(),
            outputs: Vec::new(),
            output_variables: self.settings.output_variables.clone(),
            detected: BTreeMap::new(),
            sets_max_vus: false,
            variables: self.variables.usage.clone(),
        })
    }

    /// Adds the bundle to the blobs, and returns the entry by which the plan refers to them all.
    fn attach_bundle(&self, blobs: &mut Blobs) -> Result<hyperscale_plan::Script, OptionsError> {
        let files = blobs.keys().copied().collect();
        let bytes = serde_json::to_vec(&self.bundle).map_err(OptionsError::SerializeBundle)?;
        Ok(hyperscale_plan::Script { files, bundle: add_blob(blobs, bytes) })
    }

    /// Adds the thresholds, and the metrics that the option `thresholds` lists only to show them.
    fn add_thresholds(&mut self, plan: &mut Plan) -> Result<(), OptionsError> {
        let options = Value::Object(self.options.clone());
        let no_thresholds = self.settings.is_on("noThresholds");
        self.notices.extend(refusals(&options, no_thresholds).into_iter().map(Notice::Refusal));
        if !no_thresholds {
            plan.thresholds = thresholds(&options, &self.inspected.metrics)?;
        }

        plan.metrics = watched(&options, &self.inspected.metrics, no_thresholds)?;
        if plan.metrics.len() > METRICS_MAX {
            plan.metrics.truncate(METRICS_MAX);
            self.warnings.push(format!(
                "only {METRICS_MAX} of the `thresholds` without conditions are shown"
            ));
        }
        Ok(())
    }

    /// Completes `secrets`. The plan gets the variables, but only the names of the secrets.
    fn add_variables_and_secrets(
        &self,
        plan: &mut Plan,
        secrets: &mut Secrets,
    ) -> Result<(), OptionsError> {
        secrets.0.extend(read_sources(&self.settings.list("secretSource"))?);
        secrets.0.extend(self.secrets.clone());
        plan.env.extend(self.plan_variables.clone());

        let new_names: Vec<String> =
            secrets.0.keys().filter(|name| !plan.secrets.contains(name)).cloned().collect();
        plan.secrets.extend(new_names);
        self.record_variables(plan, secrets);
        Ok(())
    }

    /// Records the variables that the script may read, and has their private values hidden.
    fn record_variables(&self, plan: &mut Plan, secrets: &mut Secrets) {
        plan.invocation.get_or_insert_default().public =
            Some(self.public_names.iter().cloned().collect());
        let mut recorder = ArgumentRecorder::new(plan, secrets);

        let read =
            self.variables.named.iter().filter(|(name, _)| self.variables.usage.may_read(name));
        let recorded: Vec<_> = read.map(|(name, value)| recorder.variable(name, value)).collect();

        // The paths of this machine are no secrets, and neither is what the user has put into a tag.
        let tags = self.options.get("tags").map(Value::to_string).unwrap_or_default();
        for (name, value) in &self.bundle.environment.inherited {
            if !Path::new(value).exists() && !tags.contains(value) {
                recorder.unnamed_variable(name, value);
            }
        }

        plan.invocation.get_or_insert_default().variables.extend(recorded);
        recorder.hide_values(plan, secrets);
    }

    fn into_script(mut self) -> Script {
        let has_summary = self.exports("handleSummary");
        self.notices.extend(self.warnings.into_iter().map(Notice::Warning));
        Script {
            notices: self.notices,
            settings: self.settings,
            setup_data: None,
            bundle: Rc::new(self.bundle),
            // `handleSummary()` runs on this machine.
            variables: self.variables.all(),
            inspected: self.inspected,
            has_summary,
            summary_timeout: self.summary_timeout,
            options: self.options,
            scenarios: self.scenarios,
        }
    }
}
