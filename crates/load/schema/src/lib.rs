//! Validates responses against JSON Schemas, for the checks `schema` and `openapi`.
//!
//! The compiler of test files builds a [`Contract`], either from a schema with the files that it
//! refers to, or from an [`Operation`] of an OpenAPI document. A contract is self-contained, and is
//! sent to the workers. They compile it into a [`Validator`], which finds the [`Mismatch`] of a
//! response.
//!
//! The crate does no I/O, so a reference can never cause a download.

mod contract;
mod dialect;
mod error;
mod keywords;
mod mismatch;
mod operation;
mod references;
mod validator;

pub use crate::contract::Contract;
pub use crate::error::SchemaError;
pub use crate::mismatch::Mismatch;
pub use crate::operation::{Operation, OperationError};
pub use crate::validator::Validator;

#[cfg(test)]
mod tests;
