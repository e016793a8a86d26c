//! The `sql` step. Without the feature `sql`, only its keys and `normalize` are compiled.

#[cfg(feature = "sql")]
mod address;
#[cfg(feature = "sql")]
mod arrays;
#[cfg(feature = "sql")]
mod cancel;
#[cfg(feature = "sql")]
mod channel_binding;
#[cfg(feature = "sql")]
mod client;
#[cfg(feature = "sql")]
mod connect;
#[cfg(feature = "sql")]
mod connection;
#[cfg(feature = "sql")]
mod database;
#[cfg(feature = "sql")]
mod driver_types;
#[cfg(feature = "sql")]
mod lexer;
#[cfg(feature = "sql")]
mod mysql;
pub(crate) mod normalize;
#[cfg(feature = "sql")]
mod parameters;
#[cfg(feature = "sql")]
mod postgres;
#[cfg(feature = "sql")]
mod query;
mod quotes;
#[cfg(feature = "sql")]
mod rows;
#[cfg(feature = "sql")]
mod server;
#[cfg(feature = "sql")]
mod session_state;
#[cfg(feature = "sql")]
mod settings;
pub(crate) mod spec;
#[cfg(feature = "sql")]
mod standalone;
#[cfg(feature = "sql")]
mod statements;
#[cfg(feature = "sql")]
mod step_error;

#[cfg(feature = "sql")]
pub use self::{
    address::{SqlAddress, SqlAddressError},
    query::SqlError,
    standalone::SqlClient,
};

hyperscale_protocol::optional!("sql", client::Sql, spec::SPEC);
