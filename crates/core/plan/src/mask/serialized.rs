//! Masks secrets in every string of a plan or a result, by way of its JSON.

use std::collections::BTreeMap;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::context::Secrets;
use crate::private_values::is_distinctive;

impl Secrets {
    /// Returns `data` with the secrets masked in all strings below the JSON `pointers`, except in the
    /// members that are to be `kept`. Returns `None` if the masked data no longer has its type.
    #[must_use]
    pub fn mask_strings<T: Serialize + DeserializeOwned>(
        &self,
        data: &T,
        pointers: &[&str],
        kept: &[&str],
    ) -> Option<T> {
        let original: Value = serde_json::from_slice(&serde_json::to_vec(data).ok()?).ok()?;

        // A variable can have the name of an enum's variant, such as `constant-vus`, as its value.
        let is_short_keyword = |text: &str| is_keyword(text) && !is_distinctive(text);
        [is_short_keyword, is_keyword].into_iter().find_map(|is_spared| {
            let mut json = original.clone();
            let mut masker = Masker { secrets: self, kept, is_spared, known: BTreeMap::new() };
            for pointer in pointers {
                json.pointer_mut(pointer).into_iter().for_each(|part| masker.visit(part));
            }
            serde_json::from_slice(json.to_string().as_bytes()).ok()
        })
    }
}

fn is_keyword(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_lowercase() || b"_-".contains(&byte))
}

struct Masker<'a> {
    secrets: &'a Secrets,
    kept: &'a [&'a str],
    is_spared: fn(&str) -> bool,
    /// The masked form of each string so far. A result repeats its names in every window.
    known: BTreeMap<String, String>,
}

impl Masker<'_> {
    fn visit(&mut self, json: &mut Value) {
        match json {
            Value::String(text) if !(self.is_spared)(text) => {
                let known = self.known.entry(std::mem::take(text));
                text.clone_from(known.or_insert_with_key(|text| self.secrets.mask(text)));
            }
            Value::Array(items) => items.iter_mut().for_each(|item| self.visit(item)),
            Value::Object(members) => {
                for (name, member) in members {
                    if !self.kept.contains(&name.as_str()) {
                        self.visit(member);
                    }
                }
            }
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
        }
    }
}
