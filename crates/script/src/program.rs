//! A script that is loaded on one core, from which that core's VUs are created.

use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rquickjs::CatchResultExt as _;

use crate::bundle::Bundle;
use crate::clock::now;
use crate::coroutine::VuContext;
use crate::differences::Behavior;
use crate::entry_points::EntryPoints;
use crate::handles::Realm;
use crate::host::Host;
use crate::realm::RealmError;
use crate::shared_arrays::SharedArrays;
use crate::state::VuState;
use crate::thrown::Thrown;
use crate::vu::Vu;

/// A script that is ready for VUs, on one core.
pub struct Program {
    realm: Realm,
    limits: Limits,
    shared_arrays: Arc<SharedArrays>,
    created_at: Instant,
    behavior: Rc<Behavior>,
    entry_points: Rc<EntryPoints>,
}

impl Program {
    /// Compiles a script. Programs with the same `shared_arrays` share their `SharedArray` data.
    ///
    /// # Errors
    ///
    /// If the engine cannot start or the code does not compile.
    pub fn new(
        bundle: &Rc<Bundle>,
        limits: Limits,
        shared_arrays: Arc<SharedArrays>,
    ) -> Result<Self, LoadError> {
        let realm = Realm::new()?;
        let entry_points = realm.with(|ctx| {
            let loaded = EntryPoints::load(ctx, &realm, bundle).catch(ctx);
            loaded.map_err(|error| LoadError::Script(Thrown::from_caught(error)))
        })?;

        Ok(Self {
            realm,
            limits,
            shared_arrays,
            created_at: now(),
            behavior: Rc::new(Behavior::new(bundle.dialect, bundle.warns_of_differences)),
            entry_points: Rc::new(entry_points),
        })
    }

    /// Creates a VU. Its init code runs with [`Vu::load`].
    ///
    /// # Errors
    ///
    /// If there is no memory for the VU.
    pub fn vu(&self, host: Rc<dyn Host>) -> Result<Vu, RealmError> {
        let state = VuState::new(
            host,
            Arc::clone(&self.shared_arrays),
            self.created_at,
            self.limits.memory,
            Rc::clone(&self.behavior),
        );
        let context = VuContext::new(&self.realm, self.limits.memory, Rc::new(state))?;
        Ok(Vu::new(context, Rc::clone(&self.entry_points), self.limits.stretch))
    }
}

/// Resource limits of one VU.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Bytes for its values, and as many for the responses that it holds.
    pub memory: usize,
    /// Maximum compute time between two waits. Scripts set it with the option of the same name.
    pub stretch: Duration,
}

impl Limits {
    /// The most memory that a script can ask for. Code that runs only once gets this much, because
    /// it builds the data for all VUs.
    pub const MEMORY_MAX: usize = 4 << 30;
}

impl Default for Limits {
    fn default() -> Self {
        Self { memory: 256 << 20, stretch: Duration::from_secs(1) }
    }
}

/// Why a script cannot be run at all.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The engine does not start.
    #[error(transparent)]
    Realm(#[from] RealmError),
    /// The code does not compile or load.
    #[error("{0}")]
    Script(Thrown),
}
