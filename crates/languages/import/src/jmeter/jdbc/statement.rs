//! Turns SQL with pasted variables into a statement with bound parameters.
//!
//! For example, `name = 'user-${n}' AND age > ${age}` becomes `name = $1 AND age > $2`. The first
//! parameter is the whole string, and the second is a number.

use crate::json_template::JsonTemplate;
use crate::text::{Piece, Text};

#[derive(Clone, Copy)]
pub(super) enum Dialect {
    Postgres,
    MySql,
}

/// The reason why the values in a statement cannot be bound.
#[derive(Debug, thiserror::Error)]
pub(in crate::jmeter) enum StatementError {
    #[error("its statement has more `?` than values")]
    TooFewArguments,
    #[error("a variable in its statement is not a value")]
    VariableIsNotValue,
    #[error("a string in its statement is not closed")]
    UnclosedString,
}

pub(super) struct Statement {
    dialect: Dialect,
    pub(super) query: String,
    pub(super) params: Vec<JsonTemplate>,
}

impl Statement {
    /// Returns the name of each column of a `SELECT`, or `None` for one such as `*` or `count(*)`.
    pub(super) fn column_names(&self) -> Vec<Option<String>> {
        // Neither change moves a byte, so positions in `lower` also apply to the query.
        let lower = self.query.to_ascii_lowercase().replace(|c: char| c.is_ascii_whitespace(), " ");
        let Some(select) = lower.find("select ") else { return Vec::new() };
        let start = select + "select ".len();
        let end = lower.find(" from ").unwrap_or(lower.len()).max(start);

        // PostgreSQL folds names without quotes to lower case.
        let list = match self.dialect {
            Dialect::Postgres => &lower[start..end],
            Dialect::MySql => &self.query[start..end],
        };

        let mut open_parentheses = 0;
        let columns = list.split(|c| {
            open_parentheses += i32::from(c == '(') - i32::from(c == ')');
            c == ',' && open_parentheses == 0
        });
        columns.map(column_name).collect()
    }

    fn bind(&mut self, value: JsonTemplate) {
        self.params.push(value);
        match self.dialect {
            Dialect::Postgres => self.query.push_str(&format!("${}", self.params.len())),
            Dialect::MySql => self.query.push('?'),
        }
    }

    /// Appends a complete string. It becomes a parameter if it has variables.
    fn push_string(&mut self, content: Text) {
        match content.as_literal() {
            Some(literal) => self.query.push_str(&format!("'{}'", literal.replace('\'', "''"))),
            None => self.bind(JsonTemplate::Text(content)),
        }
    }

    /// Whether the SQL so far ends with an operator or a keyword that a value follows.
    fn expects_value(&self) -> bool {
        let sql = self.query.trim_end().to_lowercase();
        let ends_with_keyword = self.query.ends_with(char::is_whitespace)
            && ["limit", "offset", "between", "and"].iter().any(|keyword| sql.ends_with(keyword));
        ends_with_keyword || sql.ends_with(['=', '<', '>', '(', ',', '+', '-', '*', '/'])
    }
}

/// Builds a [`Statement`] from the literal pieces and the placeholders of its SQL.
pub(super) struct StatementBuilder {
    statement: Statement,
    /// The values for the remaining `?` in the SQL.
    arguments: std::vec::IntoIter<JsonTemplate>,
    /// The content of the string whose closing quote is still to come.
    open_string: Option<Text>,
}

impl StatementBuilder {
    pub(super) fn new(dialect: Dialect, arguments: Vec<JsonTemplate>) -> Self {
        let statement = Statement { dialect, query: String::new(), params: Vec::new() };
        Self { statement, arguments: arguments.into_iter(), open_string: None }
    }

    pub(super) const fn is_in_string(&self) -> bool {
        self.open_string.is_some()
    }

    pub(super) fn push_sql(&mut self, sql: &str) -> Result<(), StatementError> {
        let mut chars = sql.chars().peekable();
        while let Some(c) = chars.next() {
            let Some(mut content) = self.open_string.take() else {
                self.push_outside_string(c)?;
                continue;
            };

            // Two quotes stand for one, and do not close the string.
            if c == '\'' && chars.next_if_eq(&'\'').is_none() {
                self.statement.push_string(content);
            } else {
                content.push_char(c);
                self.open_string = Some(content);
            }
        }
        Ok(())
    }

    fn push_outside_string(&mut self, c: char) -> Result<(), StatementError> {
        match c {
            '\'' => self.open_string = Some(Text::default()),
            '?' => {
                self.statement.bind(self.arguments.next().ok_or(StatementError::TooFewArguments)?)
            }
            _ => self.statement.query.push(c),
        }
        Ok(())
    }

    pub(super) fn push_placeholder(&mut self, expr: &str) -> Result<(), StatementError> {
        if let Some(content) = &mut self.open_string {
            content.push(Piece::Placeholder(expr.to_owned()));
        } else if self.statement.expects_value() {
            self.statement.bind(typed_value(&Text::placeholder(expr.to_owned())));
        } else {
            return Err(StatementError::VariableIsNotValue);
        }
        Ok(())
    }

    pub(super) fn finish(self) -> Result<Statement, StatementError> {
        if self.is_in_string() { Err(StatementError::UnclosedString) } else { Ok(self.statement) }
    }
}

/// Returns a parameter that reads a text as a number or a boolean.
pub(super) fn typed_value(text: &Text) -> JsonTemplate {
    JsonTemplate::Typed(format!("json_decode({})", text.string_expression()))
}

/// Returns the last word of a column such as `u.name` or `count(*) AS total`, if that is a name.
fn column_name(column: &str) -> Option<String> {
    let last_word = column.trim().trim_end_matches(';').rsplit([' ', '.']).next()?;
    let is_name = last_word.chars().all(|c| c.is_alphanumeric() || c == '_');
    is_name.then(|| last_word.to_owned())
}
