//! Finds the ConfigMaps and Secrets of a test: in the file of its manifest, or else in the cluster.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use hyperscale_provision::kubernetes::NamespaceReader;
use serde_json::Value;

use super::error::TestRunError;
use super::manifest::{entries, scalar_text, text};

/// The values of an object by key.
pub(super) type Data = BTreeMap<String, Vec<u8>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    ConfigMap,
    Secret,
}

impl Kind {
    const fn name(self) -> &'static str {
        match self {
            Self::ConfigMap => "ConfigMap",
            Self::Secret => "Secret",
        }
    }
}

/// Names an object, as the fields `configMapRef` and `secretKeyRef` do.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reference<'a> {
    pub(super) kind: Kind,
    pub(super) name: &'a str,
    /// Whether the object and its keys may be missing.
    pub(super) is_optional: bool,
}

impl<'a> Reference<'a> {
    /// Reads the field of a ConfigMap or that of a Secret, whichever `parent` has.
    pub(super) fn within(
        parent: &'a Value,
        [of_config_map, of_secret]: [&str; 2],
    ) -> Option<(Self, &'a Value)> {
        let fields =
            [(Kind::ConfigMap, &parent[of_config_map]), (Kind::Secret, &parent[of_secret])];
        let (kind, field) = fields.into_iter().find(|(_, field)| field.is_object())?;

        // Only a volume has `secretName`.
        let name = field["secretName"].as_str().unwrap_or_else(|| text(&field["name"]));
        Some((Self { kind, name, is_optional: field["optional"] == true }, field))
    }

    /// Returns the value of a key, or `None` if it is missing and optional.
    pub(super) fn value(&self, data: &Data, key: &str) -> Result<Option<Vec<u8>>, TestRunError> {
        if data.contains_key(key) || self.is_optional {
            return Ok(data.get(key).cloned());
        }
        Err(TestRunError::MissingKey {
            kind: self.kind.name(),
            name: self.name.to_owned(),
            key: key.to_owned(),
            keys: data.keys().cloned().collect(),
        })
    }
}

pub(super) struct Objects {
    in_file: Vec<Value>,
    pub(super) reader: NamespaceReader,
    from_cluster: BTreeMap<(Kind, String), Option<Value>>,
}

impl Objects {
    pub(super) const fn new(in_file: Vec<Value>, reader: NamespaceReader) -> Self {
        Self { in_file, reader, from_cluster: BTreeMap::new() }
    }

    /// Returns the data of an object, which is empty if it is missing and optional.
    pub(super) async fn data(&mut self, reference: Reference<'_>) -> Result<Data, TestRunError> {
        let object = match self.in_file(reference) {
            Some(object) => Some(object.clone()),
            None => self.in_cluster(reference).await?,
        };
        match object {
            Some(object) => decode(&object, reference),
            None if reference.is_optional => Ok(Data::new()),
            None => Err(TestRunError::MissingObject {
                kind: reference.kind.name(),
                name: reference.name.to_owned(),
            }),
        }
    }

    /// Checks that a pod would mount an object as the file has it, and not an older version.
    pub(super) async fn check_is_applied(
        &mut self,
        reference: Reference<'_>,
    ) -> Result<(), TestRunError> {
        let wanted = self.data(reference).await?;
        let applied = self.in_cluster(reference).await?;
        if applied.map(|object| decode(&object, reference)).transpose()?.unwrap_or_default()
            == wanted
        {
            return Ok(());
        }

        let object = format!("the {} {}", reference.kind.name(), reference.name);
        let cause = "a pod must mount it, but the cluster lacks this version; apply it first";
        Err(TestRunError::invalid(&object, cause))
    }

    /// A pod would wait for a missing claim until the timeout.
    pub(super) async fn check_claim_exists(&self, name: &str) -> Result<(), TestRunError> {
        if self.reader.object("PersistentVolumeClaim", name).await?.is_some() {
            return Ok(());
        }
        let cause = "the namespace does not have it; create it, or choose another --namespace";
        Err(TestRunError::invalid(&format!("the PersistentVolumeClaim {name}"), cause))
    }

    fn in_file(&self, Reference { kind, name, .. }: Reference<'_>) -> Option<&Value> {
        let is_named = |it: &&Value| it["kind"] == kind.name() && it["metadata"]["name"] == name;
        self.in_file.iter().rfind(is_named)
    }

    async fn in_cluster(
        &mut self,
        reference: Reference<'_>,
    ) -> Result<Option<Value>, TestRunError> {
        let key = (reference.kind, reference.name.to_owned());
        if let Some(known) = self.from_cluster.get(&key) {
            return Ok(known.clone());
        }

        let object = self.reader.object(reference.kind.name(), reference.name).await?;
        self.from_cluster.insert(key, object.clone());
        Ok(object)
    }
}

fn decode(object: &Value, reference: Reference<'_>) -> Result<Data, TestRunError> {
    let (encoded, plain) = match reference.kind {
        Kind::ConfigMap => ("binaryData", "data"),
        Kind::Secret => ("data", "stringData"),
    };

    let mut data = Data::new();
    for (key, value) in entries(&object[encoded]) {
        let digits: String = scalar_text(value).split_whitespace().collect();
        // The decoder's error would show a part of the secret.
        let bytes = BASE64_STANDARD.decode(digits).map_err(|_invalid| {
            let path =
                format!("{encoded}.{key} of the {} {}", reference.kind.name(), reference.name);
            TestRunError::wrong_type(&path, "Base64")
        })?;
        data.insert(key.clone(), bytes);
    }
    data.extend(
        entries(&object[plain]).map(|(key, it)| (key.clone(), scalar_text(it).into_bytes())),
    );
    Ok(data)
}
