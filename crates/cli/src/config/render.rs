//! The output of `--print-config`, which is itself a valid configuration file.

use hyperscale_outputs::redact_credentials;

use super::{EffectiveSetting, Kind, ParsedArgs};

impl ParsedArgs {
    /// The effective settings as TOML, each with its origin.
    pub(crate) fn settings_as_toml(&self) -> String {
        let mut text = format!("# Settings of `{}`, with their sources.\n", self.command);
        for EffectiveSetting { setting, values, origin } in &self.effective {
            let key = setting.key;
            let value = match (setting.kind, values.as_slice()) {
                (_, []) => {
                    text.push_str(&format!("# {key} is not set\n"));
                    continue;
                }
                (Kind::Text, [first, ..]) => toml_string(first),
                (Kind::Count | Kind::Switch, [first, ..]) => first.clone(),
                (Kind::Secret, _) => toml_string("********"),
                (Kind::List, all) => toml_array(all.iter().cloned()),
                (Kind::Outputs, all) => toml_array(all.iter().map(|out| redact_credentials(out))),
                (Kind::Tokens, all) => toml_array(all.iter().map(|token| mask_token(token))),
            };
            text.push_str(&format!("{key} = {value} # {origin}\n"));
        }
        text
    }
}

fn toml_array(values: impl Iterator<Item = String>) -> String {
    format!("[{}]", values.map(|value| toml_string(&value)).collect::<Vec<_>>().join(", "))
}

/// Hides the last part of `NAME:ROLE:TOKEN`.
fn mask_token(token: &str) -> String {
    match token.rsplit_once(':') {
        Some((name_and_role, _)) => format!("{name_and_role}:********"),
        None => "********".to_owned(),
    }
}

/// Quotes and escapes text as a basic string of TOML.
fn toml_string(text: &str) -> String {
    let mut quoted = String::from('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => quoted.extend(['\\', c]),
            c if c.is_control() => quoted.push_str(&format!("\\u{:04X}", u32::from(c))),
            c => quoted.push(c),
        }
    }
    quoted.push('"');
    quoted
}
