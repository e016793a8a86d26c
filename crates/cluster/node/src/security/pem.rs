//! A certificate with its key in a directory, which may be renewed while the node runs.
//!
//! The files change one after the other, so a change only counts once two reads in a row have had
//! the same result. Connections that are open keep the certificate of their handshake.

use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::error::{NodeError, chain};
use crate::telemetry::observe::{Component, Observer};

const READ_EVERY: Duration = Duration::from_secs(1);

/// The content of a file.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Pem {
    path: PathBuf,
    text: String,
}

impl Pem {
    pub(crate) fn read(directory: &Path, name: &str) -> Result<Self, NodeError> {
        let path = directory.join(name);
        let text = hyperscale_certs::read_text(&path)?;
        Ok(Self { path, text })
    }

    /// An error about the content of this file.
    pub(crate) fn unusable(&self, error: impl std::fmt::Display) -> NodeError {
        NodeError::Config(format!("{}: {error}", self.path.display()))
    }

    /// Parses the file as a chain of at least one certificate.
    pub(crate) fn chain(&self) -> Result<Vec<CertificateDer<'static>>, NodeError> {
        let chain: Result<Vec<_>, _> =
            CertificateDer::pem_slice_iter(self.text.as_bytes()).collect();
        match chain {
            Ok(chain) if !chain.is_empty() => Ok(chain),
            Ok(_) => Err(self.unusable("expected a certificate in PEM format, found none")),
            Err(error) => Err(self.unusable(format!("invalid certificate: {error}"))),
        }
    }

    pub(crate) fn key(&self) -> Result<PrivateKeyDer<'static>, NodeError> {
        PrivateKeyDer::from_pem_slice(self.text.as_bytes()).map_err(|error| {
            self.unusable(format!(
                "expected an unencrypted key in PEM format (PKCS#8, PKCS#1, or SEC1): {error}"
            ))
        })
    }
}

/// A value built from the last valid files. Clones share it.
#[derive(Clone)]
pub(crate) struct Renewable<T, const FILES: usize> {
    directory: PathBuf,
    read: fn(&Path) -> Result<[Pem; FILES], NodeError>,
    current: Arc<RwLock<Loaded<T, FILES>>>,
}

/// A value with the files from which it was built.
struct Loaded<T, const FILES: usize> {
    files: [Pem; FILES],
    value: T,
}

/// The files, or why they cannot be read. The error is a string so that results can be compared.
type ReadResult<const FILES: usize> = Result<[Pem; FILES], String>;

/// State of the polling.
struct PollState<const FILES: usize> {
    /// The result of the previous read.
    last: ReadResult<FILES>,
    /// The files that were last accepted or rejected.
    processed: ReadResult<FILES>,
}

impl<T: Clone, const FILES: usize> Renewable<T, FILES> {
    pub(crate) fn open(
        directory: &Path,
        read: fn(&Path) -> Result<[Pem; FILES], NodeError>,
        make: impl Fn(&[Pem; FILES]) -> Result<T, NodeError>,
    ) -> Result<Self, NodeError> {
        let files = read(directory)?;
        let value = make(&files)?;
        let current = Arc::new(RwLock::new(Loaded { files, value }));
        Ok(Self { directory: directory.to_owned(), read, current })
    }

    pub(crate) fn current(&self) -> T {
        self.current.read().unwrap_or_else(PoisonError::into_inner).value.clone()
    }

    /// Applies each renewal that `make` accepts, and logs one warning for each other one.
    pub(crate) async fn follow(
        self,
        component: Component,
        observer: Arc<Observer>,
        make: impl Fn(&[Pem; FILES]) -> Result<T, NodeError>,
    ) {
        // A caller that keeps its keys only in memory removes their directory before the start.
        if matches!(self.directory.try_exists(), Ok(false)) {
            return;
        }

        let in_use = self.current.read().unwrap_or_else(PoisonError::into_inner).files.clone();
        let mut state = PollState { last: Ok(in_use.clone()), processed: Ok(in_use) };
        let directory = self.directory.display();

        loop {
            tokio::time::sleep(READ_EVERY).await;
            match self.poll(&mut state, &make) {
                None => {}
                Some(Ok(())) => tracing::info!(%directory, "certificate reloaded"),
                Some(Err(error)) => {
                    let error = chain(&error);
                    if let Some(held_back) = observer.record_error(component, "certificate", &error)
                    {
                        tracing::warn!(error, held_back, "invalid certificate ignored");
                    }
                }
            }
        }
    }

    /// Reads the files, and returns the outcome of a renewal if they have changed and settled.
    fn poll(
        &self,
        state: &mut PollState<FILES>,
        make: impl Fn(&[Pem; FILES]) -> Result<T, NodeError>,
    ) -> Option<Result<(), NodeError>> {
        let files = (self.read)(&self.directory);
        let result = match &files {
            Ok(files) => Ok(files.clone()),
            Err(error) => Err(chain(error)),
        };

        let is_settled = result == state.last;
        state.last = result.clone();
        if !is_settled || result == state.processed {
            return None;
        }

        state.processed = result;
        Some(files.and_then(|files| {
            let value = make(&files)?;
            *self.current.write().unwrap_or_else(PoisonError::into_inner) = Loaded { files, value };
            Ok(())
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renewal_applies_once_settled_and_an_invalid_one_is_reported_once() {
        let directory = tempfile::tempdir().unwrap();
        let write = |text| std::fs::write(directory.path().join("number"), text).unwrap();
        let make = |[file]: &[Pem; 1]| file.text.parse::<u32>().map_err(|e| file.unusable(e));
        write("1");
        let read = |directory: &Path| Ok([Pem::read(directory, "number")?]);
        let number = Renewable::open(directory.path(), read, make).unwrap();
        let in_use = read(directory.path()).map_err(|error| chain(&error));
        let mut state = PollState { last: in_use.clone(), processed: in_use };
        let mut poll = || (number.poll(&mut state, make).map(|it| it.is_ok()), number.current());

        write("");
        assert_eq!(poll(), (None, 1), "it is being written");
        write("2");
        assert_eq!([poll(), poll(), poll()], [(None, 1), (Some(true), 2), (None, 2)]);
        write("bad");
        assert_eq!([poll(), poll(), poll()], [(None, 2), (Some(false), 2), (None, 2)]);
    }
}
