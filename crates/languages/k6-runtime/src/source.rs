//! A script on one core: its code, its options, and the realms that its VUs share.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use hyperscale_engine::{Run, Work};
use hyperscale_expr::EvalError;
use hyperscale_model::BlobHash;
use hyperscale_plan::{ScriptPart, ScriptStep};
use hyperscale_script::{
    ARRAYS_KEY, Bundle, Dialect, Differences, HttpOptions, Limits, Program, SharedArray,
    SharedArrays,
};
use serde::Deserialize;

use crate::metadata::SampledVus;
use crate::meters::Meters;
use crate::request_cache::RequestCache;

/// Number of VUs that share a realm. With more, its garbage collection takes long.
const VUS_PER_REALM: u64 = 1_000;
/// Maximum memory per VU that a script can request.
const MEMORY_MIB_MAX: usize = 4 << 10;

/// What the scripts of all cores of an attempt share.
#[derive(Debug, Default)]
pub(crate) struct SharedByCores {
    arrays: Arc<SharedArrays>,
    /// Finished iterations, if the load is a number of them. Nothing else is published with it.
    pub(crate) iterations: AtomicU64,
}

/// A script on one core.
pub(crate) struct Source {
    pub(crate) bundle: Rc<Bundle>,
    /// Whether it has the dialect of k6.
    pub(crate) is_k6: bool,
    /// These two are the same for all scripts of a workflow.
    pub(crate) meters: Rc<RefCell<Meters>>,
    pub(crate) sampled_vus: Rc<RefCell<SampledVus>>,
    pub(crate) settings: Settings,
    pub(crate) environment: Rc<str>,
    /// What its scenario adds to that, as JSON.
    pub(crate) scenario_environment: Option<String>,
    /// The options of requests that have none of their own.
    pub(crate) no_options: HttpOptions,
    pub(crate) shared: Arc<SharedByCores>,
    /// The differences from k6 that requests need not look for again.
    pub(crate) warned: Cell<Differences>,
    pub(crate) requests: RefCell<RequestCache>,
    /// One program for every `VUS_PER_REALM` VUs.
    programs: RefCell<BTreeMap<u64, Rc<Program>>>,
    /// The earliest time of the next request, with the option `rps`.
    pub(crate) next_request: Cell<Option<Instant>>,
}

/// The script options that this runtime applies.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Settings {
    pub(crate) max_redirects: Option<u32>,
    pub(crate) user_agent: Option<String>,
    pub(crate) batch: Option<usize>,
    pub(crate) batch_per_host: Option<usize>,
    pub(crate) discard_response_bodies: Option<bool>,
    pub(crate) no_connection_reuse: Option<bool>,
    pub(crate) throw: Option<bool>,
    /// Maximum requests per second of the whole test.
    pub(crate) rps: Option<f64>,
    /// Milliseconds.
    pub(crate) min_iteration_duration: Option<f64>,
    /// Milliseconds.
    pub(crate) setup_timeout: Option<f64>,
    /// Milliseconds.
    pub(crate) teardown_timeout: Option<f64>,
    pub(crate) system_tags: Option<Vec<String>>,
    pub(crate) scenarios: serde_json::Value,
    ext: Extensions,
}

impl Settings {
    /// Returns whether a system tag is enabled.
    pub(crate) fn has_tag(&self, name: &str) -> bool {
        match &self.system_tags {
            Some(tags) => tags.iter().any(|tag| tag == name),
            None => name != "ip",
        }
    }
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
struct Extensions {
    hyperscale: Own,
}

/// The options under `ext.hyperscale`.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
struct Own {
    /// Gives each VU a realm of its own.
    isolate: Option<bool>,
    /// MiB for the values of a VU.
    memory: Option<usize>,
    /// Seconds that a script may compute without a pause.
    stretch: Option<f64>,
}

/// The scripts that the steps of a workflow call, each read once.
pub(crate) struct Sources {
    by_index: BTreeMap<usize, Rc<Source>>,
    shared: Arc<SharedByCores>,
    meters: Rc<RefCell<Meters>>,
    sampled_vus: Rc<RefCell<SampledVus>>,
}

impl Sources {
    /// Adds k6's metrics to a run. `shared` is the same for all cores of the attempt.
    pub(crate) fn new(run: &Run, shared: Arc<SharedByCores>) -> Self {
        let (workflow, recorder) = (&run.workflow().name, &mut run.recorder.borrow_mut());
        let meters =
            Rc::new(RefCell::new(Meters::new(run.plan(), workflow, &run.work.secrets, recorder)));
        Self { by_index: BTreeMap::new(), shared, meters, sampled_vus: Rc::default() }
    }

    pub(crate) fn of(&mut self, step: &ScriptStep, run: &Run) -> Result<Rc<Source>, EvalError> {
        let Work { plan, blobs, secrets, .. } = &*run.work;
        let at = step.script.get();
        if let Some(source) = self.by_index.get(&at) {
            return Ok(Rc::clone(source));
        }
        let script = plan.scripts.get(at).ok_or_else(|| unknown("script"))?;
        let bytes = blobs.get(&script.bundle).ok_or_else(|| unknown("script's code"))?;
        let bundle: Bundle = serde_json::from_slice(bytes)
            .map_err(|error| EvalError(format!("invalid script: {error}")))?;
        let settings = Settings::deserialize(&bundle.options)
            .map_err(|error| EvalError(format!("invalid options: {error}")))?;
        let mut variables = bundle.environment.inherited.clone();
        variables.extend(plan.env.clone());
        let is_variable =
            |name: &String| name != ARRAYS_KEY && plan.net.secrets().all(|own| own != name);
        let key = secrets.0.get(ARRAYS_KEY).map(String::as_str);
        let secrets = secrets.0.iter().filter(|(name, _)| is_variable(name));
        variables.extend(secrets.map(|(name, value)| (name.clone(), value.clone())));
        for (name, hashes) in &bundle.arrays {
            if self.shared.arrays.get(name).is_none() {
                let chunk = |hash: &String| blobs.get(&hash.parse::<BlobHash>().ok()?).cloned();
                let chunks = hashes.iter().map(chunk).collect::<Option<_>>();
                let chunks = chunks.ok_or_else(|| unknown("data of a SharedArray"))?;
                let array = SharedArray::unpack(chunks, key)
                    .map_err(|error| EvalError(error.to_string()))?;
                self.shared
                    .arrays
                    .add(name.clone(), array)
                    .map_err(|error| EvalError(error.to_string()))?;
            }
        }
        let has_own = step.part == ScriptPart::Iteration && !step.env.is_empty();
        let environment = serde_json::json!(variables).to_string();
        let source = Source {
            is_k6: bundle.dialect == Dialect::K6,
            bundle: Rc::new(bundle),
            settings,
            environment: environment.into(),
            scenario_environment: has_own.then(|| serde_json::json!(step.env).to_string()),
            no_options: HttpOptions::default(),
            shared: Arc::clone(&self.shared),
            meters: Rc::clone(&self.meters),
            sampled_vus: Rc::clone(&self.sampled_vus),
            warned: Cell::default(),
            requests: RefCell::default(),
            programs: RefCell::default(),
            next_request: Cell::new(None),
        };
        // Compile now, so that invalid code is reported before the load begins.
        source.program(0).map_err(EvalError)?;
        let source = Rc::new(source);
        self.by_index.insert(at, Rc::clone(&source));
        Ok(source)
    }
}

fn unknown(what: &str) -> EvalError {
    EvalError(format!("the {what} is missing on this worker"))
}

impl Source {
    /// The program for a new VU.
    pub(crate) fn program(&self, vu: u64) -> Result<Rc<Program>, String> {
        let number = vu / VUS_PER_REALM;
        if let Some(program) = self.programs.borrow().get(&number) {
            return Ok(Rc::clone(program));
        }
        let Own { isolate, memory, stretch } = self.settings.ext.hyperscale;
        let usual = Limits::default();
        let limits = Limits {
            memory: memory.map_or(usual.memory, |mib| mib.min(MEMORY_MIB_MAX) << 20),
            stretch: stretch.map_or(usual.stretch, |seconds| {
                Duration::try_from_secs_f64(seconds).unwrap_or(usual.stretch)
            }),
        };
        let program = Program::new(&self.bundle, limits, Arc::clone(&self.shared.arrays));
        let program = Rc::new(program.map_err(|error| error.to_string())?);
        if isolate != Some(true) {
            self.programs.borrow_mut().insert(number, Rc::clone(&program));
        }
        Ok(program)
    }
}
