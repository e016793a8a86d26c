//! Runs the JavaScript of virtual users (VUs), with the modules that k6 scripts expect.
//!
//! - A [`Bundle`] is a compiled script, as workers receive it.
//! - A [`Program`] is a bundle that one core has loaded into a *realm*: a QuickJS runtime with one
//!   copy of the built-in objects and of the script's code.
//! - A [`Vu`] has its own instance of the script's variables in that realm, and a small stack.
//! - A [`Host`] is the caller's side of a VU. It receives metrics and logs, and never blocks.
//!
//! A VU is passive. [`Vu::step`] runs it until it must wait, and returns an [`Ask`], such as an
//! HTTP request. The caller performs that operation, and passes its [`Reply`] to the next step. The
//! script sees an ordinary blocking call. This crate opens no sockets and schedules no load.
//!
//! Modules such as `k6/http` are written in JavaScript, in `js/`. They call Rust through the *host
//! functions* that `api.rs` collects. `coroutine.rs`, `running.rs`, and `swap.rs` switch between
//! VUs, and `build/` patches QuickJS so that VUs cannot see each other's changes.

mod api;
mod ask;
mod bundle;
mod calls;
mod clock;
mod coroutine;
mod csv;
mod data;
mod decoder;
mod dialect;
mod differences;
mod digests;
mod digits;
mod duration;
mod entry_points;
mod event_loop;
mod fake_words;
mod handles;
mod host;
mod host_object;
mod html;
mod jar;
mod json_path;
mod library;
mod math;
mod native;
mod params;
mod program;
mod realm;
mod requests;
mod response;
mod running;
mod sealing;
mod segment_numbering;
mod shared_arrays;
mod shared_json;
mod state;
mod subtle;
mod swap;
mod tags;
#[cfg(test)]
mod tests;
mod thrown;
mod ticker;
mod values;
mod vu;

pub use ask::{
    Ask, BodyAs, CallResponse, CookieAsk, HttpOptions, HttpRequest, HttpResponse, JarSlot,
    NewCookie, Operation, ProtocolAsk, ProtocolEvent, Reply, RequestCookie, StreamAsk, StreamPart,
    Wait,
};
pub use bundle::{Bundle, Environment, Module, ModuleKind, RequiredExport};
pub use dialect::Dialect;
pub use differences::{Difference, Differences};
pub use host::{Host, HostError, InstanceInfo, Kind, Level, ScenarioInfo, VuPosition};
#[cfg(fuzzing)]
pub use json_path::compare_with_libraries;
pub use library::is_built_in;
pub use program::{Limits, LoadError, Program};
pub use realm::RealmError;
pub use sealing::{Sealed, open_sealed};
pub use segment_numbering::{OwnNumbers, SegmentNumbering};
pub use shared_arrays::{ARRAYS_KEY, SharedArray, SharedArrayError, SharedArrays};
pub use shared_json::SharedJson;
pub use tags::{CallTags, Tags};
pub use thrown::{Thrown, ThrownCause};
pub use vu::{Next, Vu};
