//! Databases with SQL: PostgreSQL and MySQL.

mod sql;

pub use crate::sql::PROTOCOL as SQL;
#[cfg(feature = "sql")]
pub use crate::sql::{SqlAddress, SqlClient, SqlError};
