//! Finds the `TestRun` in a file, and accounts for each of its fields.

use hyperscale_data_files::parse_yaml_documents;
use serde_json::Value;

use super::error::TestRunError;

/// What becomes of a field.
#[derive(Clone, Copy)]
enum Treatment {
    /// Another module translates it. It must have this type.
    Translated(Type),
    /// It is listed with this reason.
    Omitted(&'static str),
    /// The test would not be the same without it.
    Refused(&'static str),
}

#[derive(Clone, Copy)]
enum Type {
    String,
    Boolean,
    Count,
    List,
    Mapping,
}

use Treatment::{Omitted, Refused, Translated};

const NO_CLOUD: &str = "tests of Grafana Cloud need the operator";
const NO_API: &str = "workers do not serve k6's REST API";

const SPEC: &[(&str, Treatment)] = &[
    ("script", Translated(Type::Mapping)),
    ("parallelism", Translated(Type::Count)),
    ("separate", Translated(Type::Boolean)),
    ("arguments", Translated(Type::String)),
    ("args", Translated(Type::List)),
    ("runner", Translated(Type::Mapping)),
    ("initializer", Omitted("this command inspects the script")),
    ("starter", Omitted("this command starts the test")),
    ("paused", Omitted("all workers start together")),
    ("quiet", Omitted("pass --quiet to hide the progress")),
    ("cleanup", Omitted("the pods are always removed")),
    ("ports", Omitted("workers open no ports for scripts or outputs")),
    ("scuttle", Omitted("workers stay out of a service mesh, unless the runner's labels opt in")),
    ("testRunId", Refused(NO_CLOUD)),
    ("token", Refused(NO_CLOUD)),
];

const RUNNER: &[(&str, Treatment)] = &[
    ("env", Translated(Type::List)),
    ("envFrom", Translated(Type::List)),
    ("resources", Translated(Type::Mapping)),
    ("metadata", Translated(Type::Mapping)),
    ("nodeSelector", Translated(Type::Mapping)),
    ("affinity", Translated(Type::Mapping)),
    ("tolerations", Translated(Type::List)),
    ("topologySpreadConstraints", Translated(Type::List)),
    ("priorityClassName", Translated(Type::String)),
    ("schedulerName", Translated(Type::String)),
    ("serviceAccountName", Translated(Type::String)),
    ("imagePullSecrets", Translated(Type::List)),
    ("securityContext", Translated(Type::Mapping)),
    ("containerSecurityContext", Translated(Type::Mapping)),
    ("volumes", Translated(Type::List)),
    ("volumeMounts", Translated(Type::List)),
    ("initContainers", Translated(Type::List)),
    ("image", Translated(Type::String)),
    ("imagePullPolicy", Translated(Type::String)),
    ("automountServiceAccountToken", Omitted("workers do not call the Kubernetes API")),
    ("readinessProbe", Omitted(NO_API)),
    ("livenessProbe", Omitted(NO_API)),
    ("disabled", Omitted("it is only for the initializer")),
];

const SCRIPT: &[(&str, Treatment)] = &[
    ("configMap", Translated(Type::Mapping)),
    ("volumeClaim", Translated(Type::Mapping)),
    ("localFile", Translated(Type::String)),
];

const SCRIPT_SOURCE: &[(&str, Treatment)] = &[
    ("name", Translated(Type::String)),
    ("file", Translated(Type::String)),
    ("readOnly", Translated(Type::Boolean)),
];

const POD_METADATA: &[(&str, Treatment)] =
    &[("labels", Translated(Type::Mapping)), ("annotations", Translated(Type::Mapping))];

/// The mappings whose fields are checked, by their paths.
const TABLES: [(&str, &[(&str, Treatment)]); 6] = [
    ("spec", SPEC),
    ("spec.script", SCRIPT),
    ("spec.script.configMap", SCRIPT_SOURCE),
    ("spec.script.volumeClaim", SCRIPT_SOURCE),
    ("spec.runner", RUNNER),
    ("spec.runner.metadata", POD_METADATA),
];

/// A `TestRun` whose fields are all known, and have the right types.
#[derive(Debug)]
pub(super) struct Manifest {
    pub(super) name: String,
    pub(super) parallelism: u32,
    /// The other documents of the file.
    pub(super) other_objects: Vec<Value>,
    object: Value,
}

impl Manifest {
    pub(super) fn parse(text: &[u8]) -> Result<Self, TestRunError> {
        let text = hyperscale_charset::decode(text)?;
        let mut objects = Vec::new();
        for mut document in parse_yaml_documents(&text.text)? {
            match document.get_mut("items") {
                Some(Value::Array(items)) => objects.append(items),
                _ => objects.push(document),
            }
        }

        // `K6` is the earlier name of the same resource.
        let (mut test_runs, other_objects): (Vec<Value>, Vec<Value>) = objects
            .into_iter()
            .filter(|object| !object.is_null())
            .partition(|object| object["kind"] == "TestRun" || object["kind"] == "K6");
        if test_runs.len() > 1 {
            return Err(TestRunError::SeveralTestRuns(test_runs.len()));
        }
        let object = test_runs.pop().ok_or(TestRunError::NoTestRun)?;

        for (path, table) in TABLES {
            check_fields(at(&object, path), path, table)?;
        }
        let metadata = &object["metadata"];
        let name = metadata["name"].as_str().or(metadata["generateName"].as_str());
        let name = name.ok_or_else(|| TestRunError::wrong_type("metadata.name", "a string"))?;
        let parallelism = count(&object["spec"]["parallelism"])
            .ok_or_else(|| TestRunError::wrong_type("spec.parallelism", Type::Count.name()))?;
        Ok(Self { name: name.trim_end_matches('-').to_owned(), parallelism, other_objects, object })
    }

    pub(super) fn namespace(&self) -> Option<&str> {
        self.object["metadata"]["namespace"].as_str()
    }

    pub(super) fn spec(&self) -> &Value {
        &self.object["spec"]
    }

    pub(super) fn runner(&self) -> &Value {
        &self.object["spec"]["runner"]
    }

    /// Names the fields that never have an effect, and the objects that are not created.
    pub(super) fn omissions(&self) -> Vec<String> {
        let mut omissions = Vec::new();
        for (path, table) in TABLES {
            for (key, treatment) in table {
                if let Omitted(reason) = treatment
                    && !at(&self.object, path)[key].is_null()
                {
                    omissions.push(format!("{path}.{key}: {reason}"));
                }
            }
        }

        for object in &self.other_objects {
            let kind = text(&object["kind"]);
            if !["ConfigMap", "Secret"].contains(&kind) {
                let name = text(&object["metadata"]["name"]);
                omissions.push(format!("the {kind} {name}: create it with `kubectl apply`"));
            }
        }
        omissions
    }
}

impl Type {
    fn is_of(self, value: &Value) -> bool {
        match self {
            Self::String => value.is_string(),
            Self::Boolean => value.is_boolean(),
            Self::Count => count(value).is_some(),
            Self::List => value.is_array(),
            Self::Mapping => value.is_object(),
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::String => "a string",
            Self::Boolean => "true or false",
            Self::Count => "an integer from 1 to 5000",
            Self::List => "a list",
            Self::Mapping => "a mapping",
        }
    }
}

fn check_fields(
    mapping: &Value,
    path: &str,
    table: &[(&'static str, Treatment)],
) -> Result<(), TestRunError> {
    for (key, value) in entries(mapping).filter(|(_, value)| !value.is_null()) {
        let path = format!("{path}.{key}");
        match table.iter().find(|(known, _)| known == key) {
            None => {
                let nearest = hyperscale_yaml::nearest(key, table.iter().map(|(known, _)| *known));
                return Err(TestRunError::UnknownField { path, nearest });
            }
            Some((_, Translated(expected))) if !expected.is_of(value) => {
                return Err(TestRunError::WrongType { path, expected: expected.name() });
            }
            Some((_, Refused(reason))) => return Err(TestRunError::Unsupported { path, reason }),
            Some((_, Translated(_) | Omitted(_))) => {}
        }
    }
    Ok(())
}

/// The limit is that of `--workers`.
fn count(value: &Value) -> Option<u32> {
    u32::try_from(value.as_u64()?).ok().filter(|count| (1..=5_000).contains(count))
}

fn at<'a>(object: &'a Value, path: &str) -> &'a Value {
    path.split('.').fold(object, |value, key| &value[key])
}

/// The text of a string, which is empty for anything else.
pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The text of a scalar. Unquoted numbers are common where Kubernetes expects a string.
pub(super) fn scalar_text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

pub(super) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub(super) fn entries(mapping: &Value) -> impl Iterator<Item = (&String, &Value)> {
    mapping.as_object().into_iter().flatten()
}
