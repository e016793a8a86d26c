//! JavaScript for virtual users.
//!
//! Each core has one QuickJS realm that its VUs share: a [`Program`]. A [`Vu`] has its own instance
//! of the script's functions and variables in it, and a small stack. It is passive: each step ends
//! with an [`Ask`], which the caller performs before it resumes the VU with a [`Reply`]. This crate
//! opens no sockets and schedules no load.

mod api;
mod ask;
mod bundle;
mod calls;
mod clock;
mod csv;
mod data;
mod decoder;
mod dialect;
mod differences;
mod digests;
mod digits;
mod duration;
mod events;
mod handles;
mod host_object;
mod html;
mod jar;
mod json_path;
mod library;
mod native;
mod params;
mod program;
mod realm;
mod requests;
mod response;
mod shared_arrays;
mod state;
mod subtle;
mod swap;
#[cfg(test)]
mod tests;
mod ticker;

pub use ask::{
    Ask, BodyAs, CallResponse, CookieAsk, HttpOptions, HttpRequest, HttpResponse, JarSlot,
    NewCookie, Operation, ProtocolAsk, ProtocolEvent, Reply, StreamAsk, StreamPart, Wait,
};
pub use bundle::{Bundle, Environment, Module, ModuleKind};
pub use dialect::Dialect;
pub use differences::{Difference, Differences};
#[cfg(fuzzing)]
pub use json_path::compare_with_libraries;
pub use library::{built_in_modules, is_built_in};
pub use program::{Limits, LoadError, Next, Program, Thrown, ThrownCause, Vu};
pub use realm::RealmError;
pub use shared_arrays::{ARRAYS_KEY, SharedArray, SharedArrays};
pub use state::{CallTags, Host, InstanceInfo, Kind, Level, Place, ScenarioInfo, Tags};
