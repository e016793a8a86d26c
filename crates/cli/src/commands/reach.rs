//! `hyperscale reach`: checks the target of the plan on standard input. `run --on` runs it in a
//! worker's pod.

use hyperscale_api::Submission;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::reach::{self, Checker};

use crate::console::print::print;

pub(crate) async fn reach() -> Result<Exit, Failure> {
    let test: Submission = serde_json::from_reader(std::io::stdin().lock())
        .map_err(|error| Failure::caused(Exit::Invalid, "cannot read the plan", &error))?;
    match reach::check(&test.plan, &test.secrets, hyperscale_protocols::ALL, Checker::Worker).await
    {
        Ok(()) => Ok(Exit::Passed),
        Err(failure) => print(&failure.to_string()).map(|()| failure.exit()),
    }
}
