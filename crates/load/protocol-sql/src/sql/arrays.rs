//! Writes a JSON list as an array of PostgreSQL.

use serde_json::value::RawValue;

/// PostgreSQL allows no more. A list below that depth is an element, as JSON.
const DIMENSIONS_MAX: usize = 6;

/// Whether a type is an array, if that is the same on every server.
pub(super) const fn is_array(type_id: u32) -> Option<bool> {
    match type_id {
        // `text`, `json`, `varchar`, and `jsonb`.
        25 | 114 | 1_043 | 3_802 => Some(false),
        199 | 1_000..=1_028 | 1_115 | 1_182 | 1_185 | 1_231 | 2_951 | 3_807 => Some(true),
        _ => None,
    }
}

/// Numbers keep their digits, and mappings stay JSON.
pub(super) fn literal(json: &str) -> serde_json::Result<String> {
    let mut out = String::new();
    write(json, DIMENSIONS_MAX, &mut out).map(|()| out)
}

fn write(json: &str, dimensions: usize, out: &mut String) -> serde_json::Result<()> {
    let quoted = |text: &str| format!("\"{}\"", text.replace('\\', r"\\").replace('"', "\\\""));
    match json.as_bytes().first() {
        Some(b'[') if dimensions > 0 => {
            out.push('{');
            for (at, element) in serde_json::from_str::<Vec<&RawValue>>(json)?.iter().enumerate() {
                out.push_str(if at > 0 { "," } else { "" });
                write(element.get(), dimensions - 1, out)?;
            }
            out.push('}');
        }
        Some(b'"') => out.push_str(&quoted(&serde_json::from_str::<String>(json)?)),
        Some(b'[' | b'{') => out.push_str(&quoted(json)),
        // `null` is read in any case.
        _ => out.push_str(json),
    }
    Ok(())
}
