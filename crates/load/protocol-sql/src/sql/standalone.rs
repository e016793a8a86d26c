//! A client outside of any test, for the outputs `postgres` and `mysql`.

use hyperscale_net::Failure;
use hyperscale_protocol::wire::{Wire, refused, with_tls_fallback};
use hyperscale_protocol::{Shared, Trace};

use crate::sql::address::SqlAddress;
use crate::sql::connection::Connection;
use crate::sql::query::{Param, Prepare, Query, SqlError};
use crate::sql::rows::Rows;

/// One connection. Drop it after a [`Failure`].
pub struct SqlClient(Connection);

impl SqlClient {
    /// Connects and logs in.
    ///
    /// # Errors
    /// If a certificate file is unreadable, or the server is unreachable or refuses the login.
    pub async fn connect(address: &SqlAddress) -> Result<Self, Failure> {
        let certificates = address.certificates().map_err(refused)?;
        let trace = &Trace::default();
        let shared = Shared::standalone("sql", Some(&certificates));

        let login = with_tls_fallback(trace, || async {
            let wire = match &address.socket {
                Some(path) => Wire::open_unix(&shared, path).await?,
                None => Wire::open(&shared, &address.server.url.origin, None, trace).await?,
            };
            Connection::log_in(wire, &address.server, trace).await
        });
        let mut client = Self(login.await?);

        if let Some(zone) = &address.time_zone {
            let set = client.execute("SET time_zone = ?", Some(zone)).await?;
            set.map_err(|error| refused(error.message))?;
        }
        Ok(client)
    }

    /// Runs a statement, with one parameter or none, and ignores its rows.
    ///
    /// # Errors
    /// The outer error is for a failed connection, and the inner error for a failed statement.
    pub async fn execute(
        &mut self,
        statement: &str,
        parameter: Option<&str>,
    ) -> Result<Result<(), SqlError>, Failure> {
        let params = parameter.map(|text| vec![Param::Text(text.to_owned())]);
        let query = Query { text: statement.into(), params, prepare: Prepare::IfSafe };
        let error = self.0.run(&query, &mut Rows::count_only(), &Trace::default()).await?;
        Ok(error.map_or(Ok(()), Err))
    }
}
