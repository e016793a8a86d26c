//! Replaces the login of an input with an account for each VU.

use crate::model::Test;
use crate::names::words;
use crate::request::Slot;
use crate::text::{Text, quoted};
use crate::yaml::Yaml;

/// A table with a user name and a password in each row.
#[derive(Debug, Clone, Copy)]
pub struct Accounts<'a> {
    /// Its path, relative to the test file.
    pub path: &'a str,
    /// Its content.
    pub bytes: &'a [u8],
}

fn is_password(name: &str) -> bool {
    let joined = words(name).concat();
    joined.contains("passw") || joined.ends_with("pass") || ["pwd", "pw"].contains(&&*joined)
}

fn is_user(name: &str) -> bool {
    let joined = words(name).concat();
    joined == "log"
        || ["user", "name", "login", "mail", "account"].iter().any(|it| joined.ends_with(it))
}

/// The names of the columns with users and passwords.
fn columns(accounts: Accounts<'_>) -> Result<[String; 2], String> {
    let options = hyperscale_data_files::Options::default();
    let mut has_rows = false;
    let table = hyperscale_data_files::read(accounts.bytes, &options, &mut |_| {
        has_rows = true;
        Ok(())
    });
    let all = table.map_err(|error| format!("{}: {error}", accounts.path))?.columns;
    let found = |is_it: fn(&str) -> bool| all.iter().find(|name| is_it(name)).cloned();
    let both = found(is_user).zip(found(is_password)).map(<[String; 2]>::from).filter(|_| has_rows);
    both.ok_or(format!(
        "{} needs a header row with the columns `user` and `password`, and a row for each VU",
        accounts.path
    ))
}

pub(crate) fn use_accounts(test: &mut Test<'_>, accounts: Accounts<'_>) -> Result<(), String> {
    let source = test.names.unique("accounts", '_');
    let [user, password] = columns(accounts)?.map(|column| {
        Text::value(match column.bytes().all(|it| it.is_ascii_alphabetic() || it == b'_') {
            true => format!("{source}.{column}"),
            false => format!("{source}[{}]", quoted(&column)),
        })
    });
    // The first password that is sent with a user name, and that name.
    let mut login: Option<(Text, Text)> = None;
    test.each_step(|test, step| {
        let mut fields = Vec::new();
        let place = step.request().map(|it| it.place.clone()).unwrap_or_default();
        let is_field = |slot| !matches!(slot, Slot::Url | Slot::Body | Slot::JsonNumber);
        step.texts(&mut |slot, name, text| {
            if is_field(slot) && !text.is_empty() {
                fields.push((name.to_owned(), text.clone()));
            }
        });
        let is_secret = |name: &str| is_password(name) || test.password_fields.contains(name);
        let Some(at) = fields.iter().position(|(name, _)| is_secret(name)) else { return };
        let named = fields[..at].iter().rev().chain(&fields[at + 1..]).find(|it| is_user(&it.0));
        let Some(named) = named.or(fields[..at].last()) else { return };
        let own = (named.1.clone(), fields[at].1.clone());
        if *login.get_or_insert_with(|| own.clone()) != own {
            return test
                .report
                .remark(&place, "another account than that of the login stays as it is");
        }
        step.texts(&mut |slot, name, text| match () {
            () if is_field(slot) && name == named.0 && *text == own.0 => *text = user.clone(),
            () if is_field(slot) && is_secret(name) && *text == own.1 => *text = password.clone(),
            () => {}
        });
    });
    let (name, _) =
        login.ok_or("--accounts needs a login, but no request has a user name and a password")?;
    test.each_step(|test, step| {
        let mut has_name = false;
        step.texts(&mut |slot, _, text| {
            has_name |=
                *text == name || (slot == Slot::Url && text.split('/', usize::MAX).contains(&name));
        });
        if let Some(request) = step.request().filter(|_| has_name) {
            test.report.note(
                &request.place,
                &format!("all VUs send the recorded user's name; their own is `${{{source}.…}}`"),
            );
        }
    });
    let kind = if accounts.bytes.starts_with(b"PK") { "xlsx" } else { "csv" };
    let keys = [
        (kind, Yaml::path(accounts.path)),
        ("per", Yaml::plain("vu")),
        ("pick", Yaml::plain("unique")),
    ];
    test.data.push((source, Yaml::map(keys)));
    Ok(())
}
