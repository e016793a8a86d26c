//! JDBC samplers as `sql` steps. JMeter pastes variables into a statement; a step binds them.

use super::tree::Element;
use super::{Reader, Scope};
use crate::capture::{Capture, Otherwise};
use crate::expression::string_literal;
use crate::json_template::JsonTemplate;
use crate::request::Request;
use crate::step::{Sql, Step};
use crate::text::{Piece, Text};

/// Builds a statement whose values are parameters.
#[derive(Default)]
struct Statement {
    is_postgres: bool,
    query: String,
    params: Vec<JsonTemplate>,
    /// The string that is open.
    string: Option<Text>,
}

impl Statement {
    fn bind(&mut self, value: JsonTemplate) {
        self.params.push(value);
        self.query +=
            &if self.is_postgres { format!("${}", self.params.len()) } else { "?".to_owned() };
    }

    fn add_fixed(
        &mut self,
        text: &str,
        arguments: &mut impl Iterator<Item = JsonTemplate>,
    ) -> Result<(), String> {
        let mut chars = text.chars().peekable();
        while let Some(c) = chars.next() {
            match (c, self.string.take()) {
                ('\'', None) => self.string = Some(Text::default()),
                ('\'', Some(string)) if chars.next_if_eq(&'\'').is_none() => {
                    match string.as_literal() {
                        Some(fixed) => self.query += &format!("'{}'", fixed.replace('\'', "''")),
                        None => self.bind(JsonTemplate::Text(string)),
                    }
                }
                (_, Some(mut string)) => {
                    string.push_char(c);
                    self.string = Some(string);
                }
                ('?', None) => {
                    self.bind(arguments.next().ok_or("its statement has more `?` than values")?)
                }
                _ => self.query.push(c),
            }
        }
        Ok(())
    }

    fn add_value(&mut self, expr: &str) -> Result<(), String> {
        if let Some(string) = &mut self.string {
            string.push(Piece::Placeholder(expr.to_owned()));
            return Ok(());
        }
        let before = self.query.trim_end().to_lowercase();
        let is_value = before.ends_with(['=', '<', '>', '(', ',', '+', '-', '*', '/'])
            || (self.query.ends_with(char::is_whitespace)
                && ["limit", "offset", "between", "and"].iter().any(|it| before.ends_with(it)));
        is_value
            .then(|| self.bind(number(&Text::placeholder(expr.to_owned()))))
            .ok_or("a variable in its statement is not a value".to_owned())
    }
}

fn number(text: &Text) -> JsonTemplate {
    JsonTemplate::Typed(format!("json_decode({})", text.string_expression()))
}

/// The names of the columns of a `SELECT`, as far as it spells them.
fn columns(query: &str, is_postgres: bool) -> Vec<Option<String>> {
    let lower = query.to_ascii_lowercase().replace(|c: char| c.is_ascii_whitespace(), " ");
    let Some(start) = lower.find("select ").map(|at| at + "select ".len()) else {
        return Vec::new();
    };
    let list = &(if is_postgres { &lower } else { query })
        [start..lower.find(" from ").unwrap_or(lower.len()).max(start)];
    let mut depth = 0;
    let items = list.split(|c| {
        depth += i32::from(c == '(') - i32::from(c == ')');
        c == ',' && depth == 0
    });
    let name =
        |item: &str| item.trim().trim_end_matches(';').rsplit([' ', '.']).next().map(str::to_owned);
    items
        .map(|it| name(it).filter(|it| it.chars().all(|c| c.is_alphanumeric() || c == '_')))
        .collect()
}

impl<'e> Reader<'_, '_, 'e> {
    fn connection(&mut self, sampler: &Element) -> Result<Vec<(&'static str, Text)>, String> {
        const OF_POOL: [&str; 11] = [
            "checkQuery",
            "connectionAge",
            "driver",
            "keepAlive",
            "poolMax",
            "poolPreparedStatements",
            "preinit",
            "timeout",
            "trimInterval",
            "dataSource",
            "autocommit",
        ];
        let (name, mut source) = (sampler.text("dataSource"), None);
        self.plan.each_enabled(&mut |it| {
            source = source.or(Some(it)
                .filter(|it| it.kind() == "JDBCDataSource" && it.text("dataSource") == name));
        });
        let source: &Element = source.ok_or("the plan lacks its connection")?;
        OF_POOL.iter().for_each(|it| _ = source.text(it));
        if source.text("autocommit") == "false" {
            self.note(source, "each statement is committed at once; add a step with `BEGIN`");
        }
        if !["", "0"].contains(&source.text("poolMax")) {
            self.note(source, "each VU has its own connection, instead of one from a pool");
        }
        if !["", "DEFAULT"].contains(&source.text("transactionIsolation")) {
            self.note(source, "the isolation level is the server's default");
        }
        let url = self.constant(source, "dbUrl")?;
        let (url, settings) = url.trim().split_once('?').unwrap_or((url.trim(), ""));
        if !settings.is_empty() {
            self.note(source, "the settings in a JDBC URL are left out");
        }
        let schemes = [
            ("jdbc:postgresql:", "postgres:"),
            ("jdbc:mysql:", "mysql:"),
            ("jdbc:mariadb:", "mysql:"),
        ];
        let url = schemes
            .iter()
            .find_map(|(theirs, ours)| Some(format!("{ours}{}", url.strip_prefix(theirs)?)));
        let url = url.filter(|it| url::Url::parse(it).is_ok_and(|it| it.has_host()));
        let url = url.ok_or("its database is neither PostgreSQL nor MySQL")?;
        if self.test.options.target.is_some() {
            self.test.report.note_target(
                &url,
                "queries go to the database of the plan, whatever the target is",
            );
        }
        let keys = [
            ("url", url.as_str().into()),
            ("user", self.property(source, "username")),
            ("password", self.property(source, "password")),
        ];
        Ok(keys.into_iter().filter(|it| !it.1.is_empty()).collect())
    }

    pub(super) fn query(
        &mut self,
        sampler: &'e Element,
        scope: &Scope<'e>,
    ) -> Result<Vec<Step>, String> {
        let connection = self.connection(sampler)?;
        let is_postgres =
            connection.iter().any(|it| it.1.literal_prefix().starts_with("postgres:"));
        let text = match (sampler.text("queryType"), self.property(sampler, "query")) {
            (word @ ("Commit" | "Rollback"), _) => word.to_uppercase().as_str().into(),
            (kind, text)
                if kind.ends_with("Select Statement") || kind.ends_with("Update Statement") =>
            {
                text
            }
            (kind, _) => return Err(format!("a query of the type `{kind}` is not translated")),
        };
        let types = sampler.text("queryArgumentsTypes").split(',').map(str::trim);
        let values = self.property(sampler, "queryArguments").split(',', usize::MAX);
        let mut arguments = values.into_iter().zip(types).map(|(value, kind)| match () {
            () if value.as_literal() == Some("]NULL[") => JsonTemplate::Plain("null".to_owned()),
            () if ["INT", "DOUBLE", "FLOAT", "REAL", "BOOLEAN"]
                .iter()
                .any(|it| kind.contains(it)) =>
            {
                number(&value)
            }
            () => JsonTemplate::Text(Text::placeholder(value.string_expression())),
        });
        let mut statement = Statement { is_postgres, ..Statement::default() };
        for piece in text.pieces() {
            let constant = self.value_of(&[piece.clone()].into_iter().collect());
            match (piece, constant) {
                (Piece::Literal(text), _) => statement.add_fixed(text, &mut arguments)?,
                (_, Some(text)) if statement.string.is_none() => {
                    statement.add_fixed(&text, &mut arguments)?
                }
                (Piece::Placeholder(expr), _) => statement.add_value(expr)?,
            }
        }
        let Statement { query, params, string: None, .. } = statement else {
            return Err("a string in its statement is not closed".to_owned());
        };
        let mut request = Request::new(&sampler.place(), "");
        sampler.attribute("testname").clone_into(&mut request.name);
        request.timeout_ms =
            Some(self.amount(sampler, "queryTimeout")?.min(86_400) * 1_000).filter(|it| *it > 0);
        let columns = columns(&query, is_postgres);
        for (at, name) in sampler
            .text("variableNames")
            .split(',')
            .map(str::trim)
            .enumerate()
            .filter(|it| !it.1.is_empty())
        {
            let column = columns
                .get(at)
                .cloned()
                .flatten()
                .ok_or("a variable takes a column without a name")?;
            let values = format!(
                "json({})",
                string_literal(&format!("$.rows[*][{}]", string_literal(&column)))
            );
            request.captures.push(Capture::value(&self.whole_list(name), values, Otherwise::Keep));
        }
        if scope.in_order().any(|it| {
            it.kind().ends_with("Assertion") || super::extractor::prefix(it.kind()).is_some()
        }) {
            self.note(sampler, "assertions and extractors read the rows as JSON, not as a table");
        }
        self.process(&mut request, scope, false);
        self.test.report.requests.add(true);
        Ok(vec![Step::Sql { request: request.into(), sql: Sql { connection, query, params } }])
    }
}
