//! Replaces the login of an input with an account for each VU, for `--accounts`.
//!
//! The login is the first request that sends a password together with a user name. Wherever the
//! same pair is sent, both values are replaced with columns of the user's table of accounts.

mod later_uses;

use hyperscale_data_files::ReadError;

pub(crate) use self::later_uses::replace_later_uses;
use crate::Format;
use crate::expression::string_literal;
use crate::fields::Fields;
use crate::model::Test;
use crate::names::words;
use crate::step::Step;
use crate::text::{Slot, Text};
use crate::yaml::Yaml;

/// A table with a user name and a password in each row.
#[derive(Debug, Clone, Copy)]
pub struct Accounts<'a> {
    /// The path of the table, relative to the test file.
    pub path: &'a str,
    /// The content of the table, as CSV or as an Excel workbook.
    pub bytes: &'a [u8],
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum AccountsError {
    #[error("{path}: {source}")]
    Unreadable { path: String, source: ReadError },
    #[error("{path}: line {line} is not valid UTF-8; save the file from Excel as \"CSV UTF-8\"")]
    NotUtf8 { path: String, line: usize },
    #[error(
        "{path} needs a header row with the columns `user` and `password`, and a row for each VU"
    )]
    IncompleteTable { path: String },
    #[error("--accounts needs a login, but no request has a user name and a password")]
    NoLogin,
}

#[derive(Clone, PartialEq)]
struct Credentials {
    user: Text,
    password: Text,
}

/// The account of the input's login.
pub(crate) struct RecordedAccount {
    login: Login,
    /// The placeholders for the VU's own credentials.
    columns: Credentials,
}

/// The credentials that one step sends.
#[derive(Clone)]
struct Login {
    credentials: Credentials,
    /// The name of the field that holds the user name.
    user_field: String,
}

/// Adds the table to the test as a data source, and makes the login read from it.
pub(crate) fn use_accounts(
    test: &mut Test<'_>,
    accounts: Accounts<'_>,
) -> Result<RecordedAccount, AccountsError> {
    let source_name = test.names.unique("accounts", '_');
    let columns = column_placeholders(accounts, &source_name)?;

    let recorded = replace_logins(test, &columns).ok_or(AccountsError::NoLogin)?;

    test.data.push((source_name, data_source(accounts)));
    Ok(RecordedAccount { login: recorded, columns })
}

/// Makes each credential within a Base64 value read from the same place as in the login.
pub(crate) fn define_encoded_credentials(test: &mut Test<'_>, account: Option<&RecordedAccount>) {
    for (value, variable) in std::mem::take(&mut test.encoded_credentials) {
        let text = Text::from(value.as_str());
        let secret = test.secrets.iter().find(|secret| secret.value == value);

        let expression = match (account, secret) {
            (Some(account), _) if text == account.login.credentials.user => {
                account.columns.user.expression()
            }
            (Some(account), _) if text == account.login.credentials.password => {
                account.columns.password.expression()
            }
            (_, Some(secret)) => format!("secrets.{}", secret.name),
            _ => string_literal(&value),
        };
        test.initial_expressions.insert(variable, expression);
    }
}

/// Finds the columns with users and passwords, and returns placeholders that read them.
fn column_placeholders(
    accounts: Accounts<'_>,
    source_name: &str,
) -> Result<Credentials, AccountsError> {
    let options = hyperscale_data_files::Options::default();
    let mut has_rows = false;
    let table = hyperscale_data_files::read(accounts.bytes, &options, &mut |_| {
        has_rows = true;
        Ok(())
    })
    .map_err(|source| {
        let path = accounts.path.to_owned();
        match source {
            // The usual advice is to set `encoding`, but there is no test to set it in yet.
            ReadError::Encoding { line, .. } => AccountsError::NotUtf8 { path, line },
            source => AccountsError::Unreadable { path, source },
        }
    })?;

    let user = table.columns.iter().find(|column| suggests_user(column));
    let password = table.columns.iter().find(|column| suggests_password(column));
    match (user, password) {
        (Some(user), Some(password)) if has_rows => Ok(Credentials {
            user: column_placeholder(source_name, user),
            password: column_placeholder(source_name, password),
        }),
        _ => Err(AccountsError::IncompleteTable { path: accounts.path.to_owned() }),
    }
}

fn column_placeholder(source_name: &str, column: &str) -> Text {
    let is_identifier = column.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b'_');
    if is_identifier {
        Text::placeholder(format!("{source_name}.{column}"))
    } else {
        Text::placeholder(format!("{source_name}[{}]", string_literal(column)))
    }
}

/// Replaces the credentials of the first login in all steps that send them. Returns that
/// login, or `None` if the test has no login.
fn replace_logins(test: &mut Test<'_>, replacement: &Credentials) -> Option<Login> {
    let mut first_login: Option<Login> = None;
    let mut earlier_user = None;
    test.each_step(|test, step| {
        let Some(login) = find_login(test, step, earlier_user.as_ref()) else {
            if first_login.is_none() && test.report.format == Format::Har {
                remember_user(step, &mut earlier_user);
            }
            return;
        };

        let first = first_login.get_or_insert_with(|| login.clone());
        if login.credentials == first.credentials {
            replace_login(test, step, &login, replacement);
        } else {
            let place = step.http_request().map_or("", |request| &request.place);
            test.report.remark(place, "another account than that of the login stays as it is");
        }
    });
    first_login
}

/// Keeps the field in which a step sends a user name, as the first step of a two-step login does.
fn remember_user(step: &mut Step, field: &mut Option<(String, Text)>) {
    const NAMES: [&str; 6] = ["email", "identifier", "login", "loginname", "user", "username"];

    step.visit_texts(&mut |slot, name, text| {
        let is_typed = matches!(slot, Slot::Form | Slot::JsonText)
            && text.as_literal().is_some_and(|value| !value.is_empty());
        if is_typed && NAMES.contains(&words(name).concat().as_str()) {
            *field = Some((name.to_owned(), text.clone()));
        }
    });
}

/// Finds the first password that a step sends, and the user name that goes with it.
fn find_login(
    test: &Test<'_>,
    step: &mut Step,
    earlier_user: Option<&(String, Text)>,
) -> Option<Login> {
    let mut fields = Fields::new();
    step.visit_texts(&mut |slot, name, text| {
        if is_string_field(slot) && !text.is_empty() {
            fields.push((name.to_owned(), text.clone()));
        }
    });

    let password_index = fields.iter().position(|(name, _)| is_password_field(test, name))?;
    let (_, password) = &fields[password_index];

    // Forms usually ask for the user just before the password. So the search goes backward first,
    // and the preceding field is the best guess if no name fits.
    let before = &fields[..password_index];
    let after = &fields[password_index + 1..];
    let named_like_user = before.iter().rev().chain(after).find(|(name, _)| suggests_user(name));
    // The second step of a login may lack the name, or have it as a capture.
    let typed_here = named_like_user.filter(|(_, user)| user.as_literal().is_some());
    let (user_field, user) =
        typed_here.or(earlier_user).or(named_like_user).or(before.last())?.clone();

    Some(Login { credentials: Credentials { user, password: password.clone() }, user_field })
}

fn replace_login(test: &Test<'_>, step: &mut Step, login: &Login, replacement: &Credentials) {
    step.visit_texts(&mut |slot, name, text| {
        if !is_string_field(slot) {
            return;
        }
        if name == login.user_field && *text == login.credentials.user {
            *text = replacement.user.clone();
        } else if is_password_field(test, name) && *text == login.credentials.password {
            *text = replacement.password.clone();
        }
    });
}

/// Returns the definition of a data source that gives each VU a row of its own.
fn data_source(accounts: Accounts<'_>) -> Yaml {
    // A workbook is a zip archive, which starts with `PK`.
    let file_type = if accounts.bytes.starts_with(b"PK") { "xlsx" } else { "csv" };
    Yaml::map([
        (file_type, Yaml::path(accounts.path)),
        ("per", Yaml::plain("vu")),
        ("pick", Yaml::plain("unique")),
    ])
}

/// Whether this part of a request is a string with a name.
fn is_string_field(slot: Slot) -> bool {
    !matches!(slot, Slot::Url | Slot::Body | Slot::JsonNumber)
}

/// Whether a field holds a password, by its name or by its input type in a recorded page.
pub(crate) fn is_password_field(test: &Test<'_>, name: &str) -> bool {
    suggests_password(name) || test.password_fields.contains(name)
}

fn suggests_password(name: &str) -> bool {
    let name = words(name).concat();
    name.contains("passw") || name.ends_with("pass") || name == "pwd" || name == "pw"
}

pub(crate) fn suggests_user(name: &str) -> bool {
    const SUFFIXES: [&str; 5] = ["user", "name", "login", "mail", "account"];

    // WordPress calls the field `log`.
    let name = words(name).concat();
    name == "log" || SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
}
