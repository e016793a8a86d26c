//! Encodes the rows of a table as JSON lines.

/// Appends a row as a list of strings, and a line feed.
pub fn push_json_line(lines: &mut Vec<u8>, row: &[&str]) {
    lines.push(b'[');
    for (column, value) in row.iter().enumerate() {
        if column > 0 {
            lines.push(b',');
        }
        push_string(lines, value);
    }
    lines.extend_from_slice(b"]\n");
}

fn push_string(lines: &mut Vec<u8>, value: &str) {
    if value.bytes().any(|byte| matches!(byte, b'"' | b'\\' | 0..0x20)) {
        lines.extend_from_slice(serde_json::Value::from(value).to_string().as_bytes());
    } else {
        lines.push(b'"');
        lines.extend_from_slice(value.as_bytes());
        lines.push(b'"');
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_has_the_same_bytes_as_in_serde_json() {
        for character in '\0'..='ü' {
            let value = format!("a{character}b");
            let row = ["plain", &value, ""];
            let mut line = Vec::new();

            push_json_line(&mut line, &row);

            assert_eq!(line, (serde_json::to_string(&row).unwrap() + "\n").as_bytes());
        }
    }
}
