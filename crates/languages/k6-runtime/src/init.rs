//! Creates a VU's instance of a script by running the init code, which is the top level of the
//! script's modules.

use std::cell::Cell;
use std::rc::Rc;

use hyperscale_engine::{Run, Stop, Vu};
use hyperscale_model::Abort;
use hyperscale_net::clock;
use hyperscale_plan::ScriptPart;
use hyperscale_script::{Thrown, ThrownCause, VuPosition};

use crate::drive::drive_script;
use crate::host::{ScriptVu, VuHost};
use crate::op::{ScriptOp, record_vus_max};

/// Runs the VU's init code before the load starts. If that fails, a scenario ends its job; any
/// other call runs the code again, and reports the failure as its own.
pub(crate) async fn prepare_script(vu: &mut Vu, op: &ScriptOp) -> Option<Box<ScriptVu>> {
    let loaded = load_script(vu, op).await;
    if let (Err(thrown), ScriptPart::Iteration) = (&loaded, op.step.part) {
        abort_for_init(&vu.run, thrown);
    }
    loaded.ok()
}

/// Runs the init code of a VU that was not prepared. That time is lag, not latency.
pub(crate) async fn load_script_late(vu: &mut Vu, op: &ScriptOp) -> Result<Box<ScriptVu>, Thrown> {
    let began = clock::now();
    let loaded = load_script(vu, op).await;
    vu.count_init(clock::now().saturating_duration_since(began));
    loaded
}

/// The VU and iteration numbers that the script sees. `setup()` and `teardown()` belong to no VU.
pub(crate) fn script_position(vu: &Vu, op: &ScriptOp) -> VuPosition {
    let numbers = op.numbers(&vu.run);
    if matches!(op.step.part, ScriptPart::Setup | ScriptPart::Teardown) {
        return VuPosition::default();
    }

    let number = numbers.of(vu.position.vu);
    let row = vu.position.row;
    let segment = op.source.bundle.segment.as_ref();
    VuPosition {
        vu: number,
        iteration: vu.position.iteration,
        iteration_in_test: row,
        vu_in_all_segments: segment.map_or(number, |segment| segment.vu(number)),
        iteration_in_all_segments: segment
            .map_or(row, |segment| segment.iteration(&vu.run.workflow().name, row)),
    }
}

/// Creates an instance for the VU, and runs its init code.
async fn load_script(vu: &mut Vu, op: &ScriptOp) -> Result<Box<ScriptVu>, Thrown> {
    let host = Rc::new(new_host(vu, op));
    // A VU that an arrival rate adds on demand raises the metric `vus_max`.
    if op.step.part == ScriptPart::Iteration && op.numbers(&vu.run).is_added(vu.position.vu) {
        record_vus_max(&vu.run, &op.source, host.position.get().vu);
    }

    // The compiler has seen the init code fail for the first or last VU, and has left out `setup()`
    // and `teardown()`, so no VU may run.
    if let Some(message) = &op.source.bundle.init_failure {
        return Err(exception(message.clone()));
    }

    // The program is the compiled script, which many VUs can share. `js` is this VU's instance.
    let program =
        op.source.program(vu.position.vu).map_err(|error| exception(error.to_string()))?;
    let js =
        program.vu(Rc::<VuHost>::clone(&host)).map_err(|error| exception(error.to_string()))?;
    let mut script = Box::new(ScriptVu { js, host, source: Rc::clone(&op.source) });

    // These are the variables of `__ENV`, as JSON.
    let environment = Rc::clone(&op.source.environment);
    // `load` only begins the call. The init code runs in `drive_script`.
    script.js.load(environment).map_err(|error| stack_allocation_error(&error))?;
    match drive_script(vu, &mut script, op).await {
        Ok(_) => Ok(script),
        Err(thrown) => {
            script.host.count_error(&thrown);
            Err(thrown)
        }
    }
}

fn new_host(vu: &Vu, op: &ScriptOp) -> VuHost {
    VuHost {
        run: Rc::clone(&vu.run),
        position: Cell::new(script_position(vu, op)),
        source: Rc::clone(&op.source),
        tags: op
            .step
            .tags
            .iter()
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect(),
        differences: Cell::default(),
    }
}

fn exception(message: String) -> Thrown {
    Thrown { message, stack: Vec::new(), cause: ThrownCause::Exception }
}

pub(crate) fn abort_for_init(run: &Run, thrown: &Thrown) {
    run.abort(Abort::InitFailed, format!("the init code failed: {thrown}"), Stop::Graceful);
}

pub(crate) fn stack_allocation_error(error: &std::io::Error) -> Thrown {
    let message = format!(
        "no memory for the stack of another VU: {error}; the system may limit the number of \
         mappings (sysctl vm.max_map_count)"
    );
    Thrown { message, stack: Vec::new(), cause: ThrownCause::Memory }
}
