//! `hyperscale new`: creates a test file from a template.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use hyperscale_loader::is_script;
use hyperscale_locust::is_locustfile;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_system::shell;
use hyperscale_yaml::{TEMPLATES, Template, nearest};
use serde_json::json;

use crate::console::print::{print, print_json, say};
use crate::input::importing::write_schema_beside;

const SCRIPT_TEMPLATE: &str = include_str!("first_script.js.txt");

/// Flags of `new`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale new                                   # lists the templates
  hyperscale new test.yaml                         # creates a first test
  hyperscale new script.js                         # creates a k6 script
  hyperscale new locustfile.py                     # creates a test in Python
  hyperscale new api-with-login --out shop.yaml")]
pub(crate) struct NewArgs {
    /// Template name, or a file to create, such as test.yaml. Omit this argument to list the
    /// templates
    #[arg(value_name = "TEMPLATE")]
    pub(crate) template: Option<String>,
    /// File to create; existing files are never overwritten [default: standard output]
    #[arg(long = "out", value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,
    /// Format of the list: text or json
    #[arg(long, default_value = "text", value_parser = ["text", "json"])]
    pub(crate) output: String,
}

pub(crate) fn new(args: &NewArgs) -> Result<Exit, Failure> {
    let Some(name) = &args.template else { return list_templates(args) };

    // New users often pass a file name instead of a template: use the smallest template.
    // With --out, that name only selects the language.
    let destination = args.file.as_deref().unwrap_or_else(|| Path::new(name));
    if name.ends_with(".yaml") || name.ends_with(".yml") {
        return create_test_file(TEMPLATES[0].text, destination);
    }
    if is_locustfile(name) {
        return create_test_file(hyperscale_locust::TEMPLATE, destination);
    }
    if is_script(name) && !name.ends_with(".tar") {
        return create_test_file(SCRIPT_TEMPLATE, destination);
    }

    let Some(template) = TEMPLATES.iter().find(|template| template.name == name) else {
        let names = TEMPLATES.iter().map(|template| template.name);
        let hint = match nearest(name, names.clone()) {
            Some(near) => format!("did you mean `{near}`?"),
            None => format!("templates: {}", names.collect::<Vec<_>>().join(", ")),
        };
        return Err(Failure::new(Exit::Invalid, format!("unknown template `{name}`; {hint}")));
    };

    let Some(path) = &args.file else {
        print(template.text.trim_end())?;
        return Ok(Exit::Passed);
    };
    create_test_file(template.text, path)
}

fn create_test_file(text: &str, path: &Path) -> Result<Exit, Failure> {
    let written = std::fs::OpenOptions::new()
        .write(true)
        .create_new(true)
        .open(path)
        .and_then(|mut file| file.write_all(text.as_bytes()));
    let shown = path.display();
    written.map_err(|error| match error.kind() {
        std::io::ErrorKind::AlreadyExists => {
            let message = format!("{shown} already exists; name another file");
            Failure::new(Exit::Io, message)
        }
        _ => Failure::caused(Exit::Io, &format!("cannot write {shown}"), &error),
    })?;

    if !is_locustfile(&shown.to_string()) && !is_script(&shown.to_string()) {
        write_schema_beside(path)?;
    }
    say(&format!("created {shown}; try it with `hyperscale run {} --debug`", shell::quote(&shown)));
    Ok(Exit::Passed)
}

fn list_templates(args: &NewArgs) -> Result<Exit, Failure> {
    if args.output == "json" {
        let all: Vec<_> = TEMPLATES
            .iter()
            .map(|template| json!({ "name": template.name, "about": template.about }))
            .collect();
        print_json(&all)?;
    } else {
        for Template { name, about, .. } in TEMPLATES {
            print(&format!("{name:<16} {about}"))?;
        }
    }
    Ok(Exit::Passed)
}

#[cfg(test)]
mod tests {
    use hyperscale_yaml::{CompileOptions, compile};

    use super::*;

    #[test]
    fn every_template_compiles_without_a_warning() {
        for template in TEMPLATES {
            let options = CompileOptions {
                protocols: hyperscale_protocols::ALL,
                name: template.name,
                sets: &[],
                environment: &|name| (name == "API_PASSWORD").then(|| "secret".to_owned()),
                read_file: &|_, _| Err("no files here".into()),
                read_script: &hyperscale_yaml::no_scripts,
            };

            let compiled = compile(template.text.as_bytes(), &options);

            let compiled = compiled.unwrap_or_else(|e| panic!("{}: {e}", template.name));
            assert!(compiled.warnings.is_empty(), "{}: {:?}", template.name, compiled.warnings);
        }
    }

    #[test]
    fn an_existing_file_is_never_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("test.yaml");
        std::fs::write(&path, "mine").unwrap();
        let args = NewArgs {
            template: Some("smallest".to_owned()),
            file: Some(path.clone()),
            output: "text".to_owned(),
        };

        assert!(new(&args).is_err());

        assert_eq!(std::fs::read_to_string(path).unwrap(), "mine");
    }

    #[test]
    fn the_out_flag_takes_precedence_over_a_file_name() {
        for (extension, text) in [("yaml", TEMPLATES[0].text), ("py", hyperscale_locust::TEMPLATE)]
        {
            let directory = tempfile::tempdir().unwrap();
            let named = directory.path().join("named").with_extension(extension);
            let out = directory.path().join("out").with_extension(extension);
            let args = NewArgs {
                template: Some(named.display().to_string()),
                file: Some(out.clone()),
                output: "text".to_owned(),
            };

            new(&args).unwrap();

            assert_eq!(std::fs::read_to_string(out).unwrap(), text);
            assert!(!named.exists());
        }
    }

    #[test]
    fn a_file_name_gets_the_smallest_template() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("first.yaml").display().to_string();
        let args = NewArgs { template: Some(path.clone()), file: None, output: "text".to_owned() };

        new(&args).unwrap();

        assert_eq!(std::fs::read_to_string(path).unwrap(), TEMPLATES[0].text);
        let schema = TEMPLATES[0].text.lines().next().unwrap().split_once("$schema=").unwrap().1;
        assert!(directory.path().join(schema).is_file());
    }
}
