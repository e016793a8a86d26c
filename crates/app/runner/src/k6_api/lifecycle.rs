//! Runs `setup()` or `teardown()` on request, as a job on nodes of its own. It can therefore run
//! before, during, or after the test, but its metrics are not part of the test's.

use hyperscale_k6::{LifecycleCall, Script};
use hyperscale_results::RunStatus;
use hyperscale_yaml::Compiled;

use crate::exit::{Exit, Failure};
use crate::frontend::{LINE_EVERY, frontend};
use crate::local::LocalCluster;
use crate::test_log::TestLog;

/// Calls a function of the script whose test is `test`. Returns the JSON that `setup()` returns.
pub(super) async fn call(
    script: &Script,
    test: Compiled,
    call: LifecycleCall,
    setup_data: Option<String>,
) -> Result<Option<String>, Failure> {
    let test = script.test_of_call(test, call, setup_data).map_err(Failure::invalid)?;
    let log = TestLog::start(&test.plan, frontend().test_console(Some(script))?);
    let returned = log.setup_data();

    let nodes = LocalCluster::start(1, None, Some(log.transcript()), Some(LINE_EVERY)).await?;
    let result = Box::pin(nodes.run_quietly(test)).await?;
    log.finish(None, &result)?;
    nodes.stop()?;

    if result.summary.status != RunStatus::Completed {
        let cause = result.summary.cause.unwrap_or_else(|| "it was interrupted".to_owned());
        return Err(Failure::new(Exit::ScriptFailed, cause));
    }
    Ok(returned.get().cloned())
}
