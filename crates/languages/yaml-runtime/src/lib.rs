//! Runs the steps of test files in the engine: requests with their checks and captures, and the
//! control flow around them.
//!
//! The engine calls [`StepRuntime`] once for each workflow on each core:
//!
//! 1. `compile` turns the workflow's steps into a `CompiledWorkflow`, which is a tree of `Op`s.
//! 2. Each VU is a `StepVu`. In each iteration, `interpreter` walks that tree, and evaluates
//!    expressions in a `VuScope`.
//! 3. `request` passes each request to the engine, and `checks` evaluates the response.
//!
//! This crate reads plans, never YAML, and the engine decides when iterations start. Every VU's
//! task contains the futures of `interpreter` and `request`, so those box their rare cases.

mod captured;
mod checks;
mod compile;
mod control_flow;
mod error;
mod failures;
mod interpreter;
mod moves;
mod oauth;
mod pages;
mod partial_setup;
mod request;
mod rows;
mod runtime;
mod scope;
mod sequences;
mod simple_steps;
mod steps;
mod streams;
mod think_time;
mod tokens;
mod visit;
mod vu;

pub use crate::runtime::StepRuntime;
