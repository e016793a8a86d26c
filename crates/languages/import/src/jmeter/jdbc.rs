//! Translates JDBC samplers into `sql` steps.

mod statement;

use self::statement::{Dialect, Statement, StatementBuilder, StatementError, typed_value};
use super::Reader;
use super::assertion::Protocol;
use super::constant::PropertyError;
use super::extractor::TextExtractor;
use super::match_list::list_variable;
use super::scope::Scope;
use super::tree::Element;
use crate::capture::{Capture, Otherwise};
use crate::expression::string_literal;
use crate::json_template::JsonTemplate;
use crate::request::Request;
use crate::step::{Sql, Step};
use crate::text::{Piece, Text};

/// Properties that tune JMeter's driver and connection pool, neither of which a test has.
const POOL_PROPERTIES: [&str; 8] = [
    "checkQuery",
    "connectionAge",
    "driver",
    "keepAlive",
    "poolPreparedStatements",
    "preinit",
    "timeout",
    "trimInterval",
];
/// A longer timeout is cut to one day.
const TIMEOUT_SECONDS_MAX: u64 = 86_400;

/// The keys `url`, `user`, and `password` of an `sql` step.
type Connection = Vec<(&'static str, Text)>;

/// The reason why a JDBC sampler is left out.
#[derive(Debug, thiserror::Error)]
pub(super) enum JdbcError {
    #[error(transparent)]
    Property(#[from] PropertyError),
    #[error(transparent)]
    Statement(#[from] StatementError),
    #[error("the plan lacks its connection")]
    MissingConnection,
    #[error("its database is neither PostgreSQL nor MySQL")]
    UnsupportedDatabase,
    #[error("a query of the type `{query_type}` is not translated")]
    UnsupportedQueryType { query_type: String },
    #[error("a variable takes a column without a name")]
    UnnamedColumn,
}

impl Reader<'_, '_, '_> {
    /// Returns the step for a sampler. Its [`Request`] holds only what all protocols share: the
    /// name, the timeout, the captures, and the checks.
    pub(super) fn jdbc_sampler(
        &mut self,
        sampler: &Element,
        scope: &Scope<'_>,
    ) -> Result<Step, JdbcError> {
        let connection = self.read_connection(sampler)?;
        let statement = self.read_statement(sampler, dialect(&connection))?;

        // The place is the sampler's location for the report. The HTTP method stays empty.
        let mut request = Request::new(&sampler.place(), "");
        request.name = sampler.name().to_owned();
        let timeout = self.unsigned_property(sampler, "queryTimeout")?;
        if timeout > 0 {
            request.timeout_ms = Some(timeout.min(TIMEOUT_SECONDS_MAX) * 1_000);
        }
        request.captures = self.column_captures(sampler, &statement)?;

        // The scope has the elements that apply to this sampler. A `TextExtractor` is any extractor
        // but the JSON Extractor.
        let reads_text =
            |element: &Element| element.is_assertion() || TextExtractor::of(element).is_some();
        if scope.outermost_first().any(reads_text) {
            let message = "assertions and extractors read the rows as JSON, not as a table";
            self.note_difference(sampler, message);
        }
        self.add_captures_and_checks(&mut request, scope, Protocol::Sql);

        // `true` counts the request as translated. HTTP requests are counted by `admit_request`,
        // which SQL steps do not go through.
        self.test.report.requests.add(true);
        let sql = Sql { connection, query: statement.query, params: statement.params };
        Ok(Step::Sql { request: request.into(), sql })
    }

    /// Translates the JDBC Connection Configuration that a sampler names, wherever it is.
    fn read_connection(&mut self, sampler: &Element) -> Result<Connection, JdbcError> {
        let name = sampler.text("dataSource");
        let mut pools = self.plan.enabled_subtree();
        pools.retain(|pool| pool.kind() == "JDBCDataSource" && pool.text("dataSource") == name);
        let pool = pools.first().ok_or(JdbcError::MissingConnection)?;
        self.note_pool_differences(pool);

        let mut connection = vec![
            ("url", Text::from(self.read_database_url(pool)?.as_str())),
            ("user", self.template_property(pool, "username")),
            ("password", self.template_property(pool, "password")),
        ];
        connection.retain(|(_, value)| !value.is_empty());
        Ok(connection)
    }

    fn note_pool_differences(&mut self, pool: &Element) {
        for property in POOL_PROPERTIES {
            pool.mark_read(property);
        }

        if pool.text("autocommit") == "false" {
            let message = "each statement is committed at once; add a step with `BEGIN`";
            self.note_difference(pool, message);
        }
        // With a maximum of 0, JMeter also gives each thread its own connection.
        if !matches!(pool.text("poolMax"), "" | "0") {
            let message = "each VU has its own connection, instead of one from a pool";
            self.note_difference(pool, message);
        }
        if !matches!(pool.text("transactionIsolation"), "" | "DEFAULT") {
            self.note_difference(pool, "the isolation level is the server's default");
        }
    }

    fn read_database_url(&mut self, pool: &Element) -> Result<String, JdbcError> {
        let written = self.constant_property(pool, "dbUrl")?;
        let written = written.trim();
        let (jdbc_url, settings) = written.split_once('?').unwrap_or((written, ""));
        if !settings.is_empty() {
            self.note_difference(pool, "the settings in a JDBC URL are left out");
        }

        let url = translate_url(jdbc_url).ok_or(JdbcError::UnsupportedDatabase)?;
        if self.test.options.target.is_some() {
            let message = "queries go to the database of the plan, whatever the target is";
            self.test.report.note_target(&url, message);
        }
        Ok(url)
    }

    /// Translates a sampler's SQL. JMeter pastes variables into it, but a step must bind them.
    fn read_statement(
        &mut self,
        sampler: &Element,
        dialect: Dialect,
    ) -> Result<Statement, JdbcError> {
        let sql = self.read_sql(sampler)?;
        let mut builder = StatementBuilder::new(dialect, self.read_query_arguments(sampler));

        for piece in sql.pieces() {
            match piece {
                Piece::Literal(literal) => builder.push_sql(literal)?,
                Piece::Placeholder(expr) => match self.constant_piece(piece) {
                    // Outside a string, a constant can be any part of the SQL, such as a table.
                    Some(constant) if !builder.is_in_string() => builder.push_sql(&constant)?,
                    _ => builder.push_placeholder(expr)?,
                },
            }
        }
        Ok(builder.finish()?)
    }

    fn read_sql(&mut self, sampler: &Element) -> Result<Text, JdbcError> {
        let query_type = sampler.text("queryType");
        let query = self.template_property(sampler, "query");

        match query_type {
            "Commit" => Ok("COMMIT".into()),
            "Rollback" => Ok("ROLLBACK".into()),
            // These two also have a variant that starts with "Prepared".
            _ if query_type.ends_with("Select Statement") => Ok(query),
            _ if query_type.ends_with("Update Statement") => Ok(query),
            _ => Err(JdbcError::UnsupportedQueryType { query_type: query_type.to_owned() }),
        }
    }

    /// Returns the values for the `?` in a prepared statement.
    fn read_query_arguments(&mut self, sampler: &Element) -> Vec<JsonTemplate> {
        let sql_types = sampler.text("queryArgumentsTypes").split(',');
        let values = self.template_property(sampler, "queryArguments").split(',', usize::MAX);
        values.iter().zip(sql_types).map(|(value, sql_type)| argument(value, sql_type)).collect()
    }

    /// Captures the list of values in each column that has a variable. JMeter assigns the variables
    /// by position, but the rows of a response are JSON objects, so the column's name is needed.
    fn column_captures(
        &mut self,
        sampler: &Element,
        statement: &Statement,
    ) -> Result<Vec<Capture>, JdbcError> {
        let columns = statement.column_names();
        let mut captures = Vec::new();

        for (position, name) in sampler.text("variableNames").split(',').map(str::trim).enumerate()
        {
            if name.is_empty() {
                continue;
            }
            let Some(Some(column)) = columns.get(position) else {
                return Err(JdbcError::UnnamedColumn);
            };

            let list = list_variable(name);
            self.set_initial_value(&list, "null");
            let path = format!("$.rows[*][{}]", string_literal(column));
            let values = format!("json({})", string_literal(&path));
            captures.push(Capture::value(&list, values, Otherwise::Keep));
        }
        Ok(captures)
    }
}

fn translate_url(jdbc_url: &str) -> Option<String> {
    let url = match jdbc_url.strip_prefix("jdbc:")?.split_once(':')? {
        ("postgresql", rest) => format!("postgres:{rest}"),
        ("mysql" | "mariadb", rest) => format!("mysql:{rest}"),
        _ => return None,
    };
    let has_host = url::Url::parse(&url).is_ok_and(|parsed| parsed.has_host());
    has_host.then_some(url)
}

fn dialect(connection: &Connection) -> Dialect {
    let is_postgres = connection
        .iter()
        .any(|(key, value)| *key == "url" && value.literal_prefix().starts_with("postgres:"));
    if is_postgres { Dialect::Postgres } else { Dialect::MySql }
}

fn argument(value: &Text, sql_type: &str) -> JsonTemplate {
    const JMETER_NULL: &str = "]NULL[";
    const NON_TEXT_TYPES: [&str; 5] = ["INT", "DOUBLE", "FLOAT", "REAL", "BOOLEAN"];

    if value.as_literal() == Some(JMETER_NULL) {
        JsonTemplate::Plain("null".to_owned())
    } else if NON_TEXT_TYPES.iter().any(|name| sql_type.contains(name)) {
        typed_value(value)
    } else {
        JsonTemplate::Text(Text::placeholder(value.string_expression()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_url_decides_the_dialect() {
        let mysql = vec![
            ("url", Text::from("mysql://127.0.0.1/shop")),
            ("user", Text::from("postgres:user")),
            ("password", Text::from("postgres:password")),
        ];
        let postgres = vec![("url", Text::from("postgres://127.0.0.1/shop"))];

        assert!(matches!(dialect(&mysql), Dialect::MySql));
        assert!(matches!(dialect(&postgres), Dialect::Postgres));
    }
}
