//! One run of a locustfile, with the sockets between its job and the first process.
//!
//! The process can outlive a job. Each job has new sockets, so it never reads what an earlier one
//! has left behind.

use std::collections::BTreeMap;
use std::io::{self, Read as _};
use std::sync::{Arc, PoisonError};

use hyperscale_plan::{Plan, Secrets};
use hyperscale_system::local_socket::{Descriptor, LocalStream, send_descriptors};

use crate::description::Description;
use crate::first_process::{FirstProcess, LoadError, Mode};
use crate::launch::{Place, offer, offer_fork_server};
use crate::process::{ARCHIVE_FILE, Process};

/// A locustfile that is ready for one job. Dropping it tells Python that the job is over.
#[derive(Debug)]
pub struct Locustfile {
    first: Arc<FirstProcess>,
    /// The socket for the engine, until it is handed to the local worker.
    link: Option<LocalStream>,
    /// The socket for the runner's commands and the coordinator's messages.
    dialog: LocalStream,
    place: Place,
    has_own_verdict: bool,
    may_prompt: bool,
    direction: Direction,
}

/// What a client needs to pass the runner's commands to the job.
#[derive(Debug, Clone, Default)]
pub struct Direction {
    /// The name of each workflow, by the name of its user class.
    pub workflows: BTreeMap<String, String>,
    /// Whether the job fails if its client is silent.
    pub needs_heartbeat: bool,
}

impl Locustfile {
    /// Waits until a configured process wants a job. A headless one does so after its `init`.
    ///
    /// # Errors
    ///
    /// If the file fails or cannot run with its settings, or the process ends instead.
    pub fn next_run(first: Arc<FirstProcess>) -> Result<(Self, Description), LoadError> {
        let mut test: Description = first.read()?;
        test.inputs.iter().for_each(hyperscale_system::files::note_input);
        if test.launch.place == Place::Cluster {
            test.archive = Some(std::fs::read(first.process.file(ARCHIVE_FILE))?);
        }

        let (link, pythons_link) = LocalStream::pair()?;
        let (dialog, pythons_dialog) = LocalStream::pair()?;
        let pythons_ends = [&pythons_link, &pythons_dialog].map(Descriptor::Socket);
        send_descriptors(&first.job_sockets, &pythons_ends)?;
        // macOS may discard a socket that exists only within a message, so Python confirms them.
        (&first.job_sockets).read_exact(&mut [0])?;

        let file = Self {
            first,
            link: Some(link),
            dialog,
            place: test.launch.place,
            has_own_verdict: test.has_own_verdict,
            may_prompt: test.may_prompt,
            direction: Direction::default(),
        };
        Ok((file, test))
    }

    /// Notes the plan that was compiled from this run's description, and the values to hide.
    pub fn set_plan(&mut self, plan: &Plan, secrets: &Secrets) {
        self.first.secrets.lock().unwrap_or_else(PoisonError::into_inner).clone_from(secrets);
        self.direction.needs_heartbeat = plan.policies.needs_director;
        for workflow in &plan.workflows {
            if let Some(task) = workflow.locust() {
                self.direction.workflows.insert(task.class.clone(), workflow.name.clone());
            }
        }
    }

    /// How to direct the job of that plan.
    #[must_use]
    pub const fn direction(&self) -> &Direction {
        &self.direction
    }

    /// Whether the first process runs the users itself.
    #[must_use]
    pub fn runs_users(&self) -> bool {
        self.place == Place::FirstProcess
    }

    /// Whether the first process stays for further runs.
    #[must_use]
    pub fn outlives_job(&self) -> bool {
        self.first.mode != Mode::Headless
    }

    /// Whether the file has code that can fail the test, such as a listener that sets the exit code.
    #[must_use]
    pub const fn has_own_verdict(&self) -> bool {
        self.has_own_verdict
    }

    /// Whether the file may read from the terminal while its job runs.
    #[must_use]
    pub const fn may_prompt(&self) -> bool {
        self.may_prompt
    }

    /// Call this before the job is submitted. Returns the socket for the job's lines of JSON.
    ///
    /// # Errors
    ///
    /// If there is no descriptor left.
    pub fn begin(&mut self) -> io::Result<LocalStream> {
        if self.runs_users() {
            offer(self.link.take().map(|link| (Arc::clone(&self.first.process), link)));
        }
        offer_fork_server(&self.first.fork_server);
        self.dialog.try_clone()
    }

    /// Returns the first process, for example to read its exit status.
    #[must_use]
    pub fn process(&self) -> &Process {
        self.first.process()
    }
}

impl Drop for Locustfile {
    fn drop(&mut self) {
        if self.link.is_none() {
            // The worker may never have taken the process.
            offer(None);
        }
    }
}
