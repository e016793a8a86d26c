//! Prepares the VUs of an attempt before its clock starts.

use std::rc::Rc;
use std::time::Duration;

use hyperscale_net::clock;
use hyperscale_plan::{Load, LoadKind};
use tokio::task::yield_now;

use crate::CoreNews;
use crate::program::OpKind;
use crate::run::Run;
use crate::user::User;

/// After this time, other attempts on the same core get their turn.
const TURN: Duration = Duration::from_millis(1);

/// Runs the init code of each VU that the load is known to need, then reports that the core can start.
/// Init code that fails or aborts ends the attempt before it sends any load.
pub(crate) async fn prepare(run: Rc<Run>) {
    run.progress().step();
    let program = &run.program;
    let script = program.setup.iter().chain(&program.steps).find_map(|op| match &op.kind {
        OpKind::Script(script) => Some(script),
        _ => None,
    });
    if let Some(script) = script {
        let vus = match &run.workflow().load {
            Load::ExternallyControlled { vus, .. } => run.slice.count(u64::from(*vus)),
            load if load.kind() == LoadKind::Arrivals => run.slice.count(script.first_vus(&run)),
            load => load.cores_max(&run.slice),
        };
        let mut turn = clock::now();
        for number in 0..vus {
            let mut user = User::new(Rc::clone(&run), Rc::default(), number);
            let vu = user.prepare_script(script).await;
            let Some(vu) = vu.filter(|_| run.stopping().is_none()) else { break };
            run.prepared.borrow_mut().insert(number, vu);
            run.progress().step();
            if clock::now() - turn > TURN {
                yield_now().await;
                turn = clock::now();
            }
        }
    }
    match run.stopping() {
        Some(_) => run.end_unstarted().await,
        None => run.tell(CoreNews::Prepared).await,
    }
}
