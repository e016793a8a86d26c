use super::*;
use crate::report::{MODULES, REPORT, json_element, without_module_syntax};

#[test]
fn large_data_is_embedded_in_compressed_form() {
    use base64::Engine as _;

    let json = serde_json::json!(vec!["</script>"; 500_000]).to_string();

    let element = json_element("messages", &json);

    let text = element.strip_prefix(r#"<script type="application/gzip" id="messages">"#).unwrap();
    let text = text.strip_suffix("</script>\n").unwrap();
    let bytes = base64::engine::general_purpose::STANDARD.decode(text).unwrap();
    assert!(std::io::read_to_string(flate2::read::GzDecoder::new(&*bytes)).unwrap() == json);
    assert!(element.len() < json.len() / 10);
}

#[test]
fn every_referenced_file_is_embedded() {
    for (name, text) in FILES {
        let imported = text.split("from \"./").skip(1).chain(text.split("src=\"").skip(1));
        for named in imported.chain(text.split("stylesheet\" href=\"").skip(1)) {
            let named = named.split('"').next().unwrap();
            assert!(file(named).is_some(), "{name} needs {named}");
        }
    }
}

#[test]
fn no_file_refers_to_an_external_url() {
    for (name, text) in FILES {
        let text = text.replace("http://www.w3.org/", "");
        assert!(!text.contains("http://") && !text.contains("https://"), "{name}");
    }
}

/// A report drops the imports, and with them a new name.
#[test]
fn no_module_of_a_report_renames_an_import() {
    for module in MODULES {
        let text = if module == "report.js" { REPORT } else { file(module).unwrap() };
        let imports = text.split("\nimport ").skip(1).filter_map(|rest| rest.split(';').next());
        assert!(imports.into_iter().all(|import| !import.contains(" as ")), "{module}");
    }
}

/// A report joins all modules into one script.
#[test]
fn top_level_names_of_report_modules_are_unique() {
    let mut names = std::collections::BTreeMap::new();
    for module in MODULES {
        let text = without_module_syntax(if module == "report.js" {
            REPORT
        } else {
            file(module).unwrap()
        });
        let starts = ["const ", "let ", "function ", "async function ", "class "];
        for line in text.lines() {
            let Some(rest) = starts.iter().find_map(|start| line.strip_prefix(start)) else {
                continue;
            };
            let name: String =
                rest.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
            let before = names.insert(name.clone(), module).filter(|_| !name.is_empty());
            assert_eq!(before, None, "`{name}` is in {module}, too");
        }
        for line in text.lines().filter(|line| line.starts_with("  ") && !line.starts_with("   ")) {
            // Further names declared by a multi-line `const`.
            let name = line.trim().split(" = ").next().filter(|_| line.contains(" = "));
            let name = name.filter(|name| name.chars().all(|c| c.is_ascii_uppercase() || c == '_'));
            let before = name.and_then(|name| names.insert(name.to_owned(), module));
            assert_eq!(before, None, "{name:?} is in {module}, too");
        }
    }
}
