//! A script on one core: its code, its options, and the realms that its VUs share.
//!
//! A realm is an instance of the JavaScript engine, and a [`Program`] is the script compiled in one.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, PoisonError};

use hyperscale_engine::{Run, Work};
use hyperscale_model::BlobHash;
use hyperscale_plan::expr::Value;
use hyperscale_plan::{ScriptPart, ScriptStep};
use hyperscale_script::{
    ARRAYS_KEY, Bundle, Dialect, Differences, HttpOptions, Limits, LoadError, Program, SharedArray,
    SharedArrays,
};
use serde::Deserialize as _;

use crate::error::SourceError;
use crate::metadata::SampledVus;
use crate::meters::Meters;
use crate::rate_limit::RateLimit;
use crate::request_cache::RequestCache;
use crate::settings::Settings;
use crate::setup_data::CallArgument;

/// Number of VUs that share a realm. With more, its garbage collection takes long.
const VUS_PER_REALM: u64 = 1_000;

/// What the scripts of all cores of an attempt share.
#[derive(Debug, Default)]
pub(crate) struct SharedByCores {
    arrays: Arc<SharedArrays>,
    /// Finished iterations, if the load is a number of them. The counter guards no other data, so
    /// relaxed ordering is enough.
    pub(crate) iterations: AtomicU64,
    setup_data: Mutex<Option<CallArgument>>,
}

impl SharedByCores {
    /// The data of `setup()`, which the first core restores for all of them.
    pub(crate) fn setup_data(
        &self,
        published: &Value,
        work: &Work,
    ) -> Result<CallArgument, SourceError> {
        let mut data = self.setup_data.lock().unwrap_or_else(PoisonError::into_inner);
        match &*data {
            Some(data) => Ok(data.clone()),
            None => Ok(data.insert(CallArgument::of_setup(published, work)?).clone()),
        }
    }
}

/// A script on one core.
pub(crate) struct Source {
    pub(crate) bundle: Rc<Bundle>,
    /// Whether the script runs in k6's dialect, which follows k6 wherever Hyperscale differs.
    pub(crate) is_k6: bool,
    /// All scripts of a workflow share `meters` and `sampled_vus`.
    pub(crate) meters: Rc<RefCell<Meters>>,
    pub(crate) sampled_vus: Rc<RefCell<SampledVus>>,
    pub(crate) settings: Settings,
    limits: Limits,
    /// The variables of `__ENV`, as JSON.
    pub(crate) environment: Rc<str>,
    /// The variables that the scenario adds, as JSON.
    pub(crate) scenario_environment: Option<String>,
    /// The options of requests that have none of their own.
    pub(crate) default_options: HttpOptions,
    pub(crate) shared: Arc<SharedByCores>,
    /// The differences from k6 that requests need not look for again.
    pub(crate) warned: Cell<Differences>,
    pub(crate) requests: RefCell<RequestCache>,
    /// One program for every `VUS_PER_REALM` VUs.
    programs: RefCell<BTreeMap<u64, Rc<Program>>>,
    /// Present with the option `rps`.
    pub(crate) rate_limit: Option<Arc<RateLimit>>,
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
        let workflow = &run.workflow().name;
        let recorder = &mut run.recorder.borrow_mut();
        let meters =
            Rc::new(RefCell::new(Meters::new(run.plan(), workflow, &run.work.secrets, recorder)));
        Self { by_index: BTreeMap::new(), shared, meters, sampled_vus: Rc::default() }
    }

    /// Returns the script of a step, and reads it if no earlier step has used it.
    pub(crate) fn get_or_read(
        &mut self,
        step: &ScriptStep,
        run: &Run,
    ) -> Result<Rc<Source>, SourceError> {
        let index = step.script.get();
        if let Some(source) = self.by_index.get(&index) {
            return Ok(Rc::clone(source));
        }

        let source = Rc::new(self.read(step, &run.work)?);
        // Compile now, so that invalid code is reported before the load begins.
        source.program(0)?;
        self.by_index.insert(index, Rc::clone(&source));
        Ok(source)
    }

    /// Reads a script's bundle, which the client has uploaded with its modules and options.
    fn read(&self, step: &ScriptStep, work: &Arc<Work>) -> Result<Source, SourceError> {
        let script = work.plan.scripts.get(step.script.get()).ok_or(SourceError::MissingScript)?;
        // `blobs` has the uploaded files of the job, by their hashes.
        let bytes = work.blobs.get(&script.bundle).ok_or(SourceError::MissingCode)?;
        let bundle: Bundle = serde_json::from_slice(bytes).map_err(SourceError::InvalidBundle)?;
        let settings =
            Settings::deserialize(&bundle.options).map_err(SourceError::InvalidOptions)?;
        self.unpack_shared_arrays(&bundle, work)?;

        let mut limits = settings.limits();
        if matches!(step.part, ScriptPart::Setup | ScriptPart::Teardown) {
            limits.memory = Limits::MEMORY_MAX;
        }

        let rate = settings.rps.filter(|rate| *rate > 0.0);
        let rate_limit = rate.map(|rate| RateLimit::join(work, script.bundle, rate));

        let environment = environment_json(&bundle, work);
        let has_scenario_env = step.part == ScriptPart::Iteration && !step.env.is_empty();
        Ok(Source {
            is_k6: bundle.dialect == Dialect::K6,
            bundle: Rc::new(bundle),
            settings,
            limits,
            environment: environment.into(),
            scenario_environment: has_scenario_env.then(|| serde_json::json!(step.env).to_string()),
            default_options: HttpOptions::default(),
            shared: Arc::clone(&self.shared),
            meters: Rc::clone(&self.meters),
            sampled_vus: Rc::clone(&self.sampled_vus),
            warned: Cell::default(),
            requests: RefCell::default(),
            programs: RefCell::default(),
            rate_limit,
        })
    }

    /// Restores the `SharedArray`s that the client has built, unless another core already has.
    fn unpack_shared_arrays(&self, bundle: &Bundle, work: &Work) -> Result<(), SourceError> {
        let decryption_key = work.secrets.0.get(ARRAYS_KEY).map(String::as_str);
        for (name, hashes) in &bundle.arrays {
            if self.shared.arrays.get(name).is_some() {
                continue;
            }

            let chunks = hashes
                .iter()
                .map(|hash| work.blobs.get(&hash.parse::<BlobHash>().ok()?).cloned())
                .collect::<Option<_>>()
                .ok_or(SourceError::MissingSharedArray)?;
            self.shared.arrays.add(name.clone(), SharedArray::unpack(chunks, decryption_key)?)?;
        }
        Ok(())
    }
}

/// Builds `__ENV`. Secrets override the plan's variables, which override the inherited ones.
fn environment_json(bundle: &Bundle, work: &Work) -> String {
    let mut variables = bundle.environment.inherited.clone();
    variables.extend(work.plan.env.clone());

    for (name, value) in &work.secrets.0 {
        let is_internal = name == ARRAYS_KEY
            || hyperscale_plan::Secrets::is_internal(name)
            || work.plan.net.secrets().any(|secret| secret == name);
        if !is_internal {
            variables.insert(name.clone(), value.clone());
        }
    }
    serde_json::json!(variables).to_string()
}

impl Source {
    /// Returns the program for a new VU, and compiles it if the VU is the first of its realm.
    pub(crate) fn program(&self, vu: u64) -> Result<Rc<Program>, LoadError> {
        let realm = vu / VUS_PER_REALM;
        if let Some(program) = self.programs.borrow().get(&realm) {
            return Ok(Rc::clone(program));
        }

        let arrays = Arc::clone(&self.shared.arrays);
        let program = Rc::new(Program::new(&self.bundle, self.limits, arrays)?);
        if !self.settings.isolates_vus() {
            self.programs.borrow_mut().insert(realm, Rc::clone(&program));
        }
        Ok(program)
    }
}
