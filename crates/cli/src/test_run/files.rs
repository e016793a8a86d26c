//! Fetches a runner's script with the files that it imports and opens.
//!
//! If all of them are in ConfigMaps and Secrets, they are written to a folder that stands for the
//! pod's `/`. Anything else is visible only in a pod. One pod with the runner's image, volumes, and
//! init containers then packs the script with `k6 archive`, as the operator's initializer does.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use hyperscale_model::posix_shell::quote;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::signals::Signals;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::error::TestRunError;
use super::manifest::{Manifest, items, text};
use super::objects::{Data, Kind, Objects, Reference};
use super::pods::{copy, pod_beside_runners};
use super::variables::Variables;
use crate::console::print::say;
use crate::flags::platform::PlatformArgs;

/// These are the operator's defaults.
const IMAGE_DEFAULT: &str = "grafana/k6:latest";
const FOLDER_DEFAULT: &str = "/test";
const FILE_DEFAULT: &str = "test.js";
const SCRIPT_VOLUME: &str = "k6-test-volume";

/// The fields with which a volume names a ConfigMap or a Secret.
const OBJECT_FIELDS: [&str; 2] = ["configMap", "secret"];

/// The files of a test on this machine. They are removed on drop.
pub(super) struct Files {
    pub(super) script: PathBuf,
    /// The folder that stands for `/`, unless the script was packed in a pod.
    pub(super) root: Option<PathBuf>,
    /// The contents of the mounted Secrets, by their paths in a pod.
    pub(super) mounted_secrets: BTreeMap<String, String>,
    _folder: TempDir,
}

/// Where a runner finds its script and its other files.
struct Layout {
    /// The path of the script in the pod.
    script: String,
    /// The volume and the mount of the script, unless it is in the image.
    script_mount: Option<Mount>,
    other_mounts: Vec<Mount>,
}

struct Mount {
    volume: Value,
    mount: Value,
    /// The key of the ConfigMap that must have the script.
    script_key: Option<String>,
}

pub(super) async fn fetch(
    manifest: &Manifest,
    variables: &Variables,
    objects: &mut Objects,
    platform: &PlatformArgs,
    omissions: &mut Vec<String>,
) -> Result<Files, TestRunError> {
    let layout = Layout::of(manifest)?;
    let folder = tempfile::tempdir()?;
    let root = hyperscale_system::paths::canonicalize(folder.path())?;
    let needs_pod =
        layout.needs_pod() || items(&manifest.runner()["initContainers"]).next().is_some();
    omissions.extend(omissions_of(manifest.runner(), needs_pod));

    let mut mounted_secrets = BTreeMap::new();
    for mount in layout.mounts() {
        for (reference, field) in mount.objects() {
            if needs_pod {
                objects.check_is_applied(reference).await?;
            }
            for (path, bytes) in mount.files(reference, field, objects.data(reference).await?)? {
                if let (Kind::Secret, Ok(secret)) = (reference.kind, str::from_utf8(&bytes)) {
                    mounted_secrets.insert(path.clone(), secret.trim().to_owned());
                }
                write_below(&root, &path, &bytes)?;
            }
        }
    }

    if !needs_pod {
        let script = below(&root, &layout.script)?;
        return Ok(Files { script, root: Some(root), mounted_secrets, _folder: folder });
    }
    let archive = pack_in_pod(manifest, &layout, variables, objects, platform).await?;
    let script = write_below(&root, "archive.tar", &archive)?;
    Ok(Files { script, root: None, mounted_secrets, _folder: folder })
}

impl Layout {
    fn of(manifest: &Manifest) -> Result<Self, TestRunError> {
        let runner = manifest.runner();
        let mut other_mounts = Vec::new();
        for mount in items(&runner["volumeMounts"]) {
            let Some(volume) = items(&runner["volumes"]).find(|it| it["name"] == mount["name"])
            else {
                let cause = format!("there is no volume {}", mount["name"]);
                return Err(TestRunError::invalid("spec.runner.volumeMounts", cause));
            };
            other_mounts.push(Mount {
                volume: volume.clone(),
                mount: mount.clone(),
                script_key: None,
            });
        }

        let (script, script_mount) = locate_script(&manifest.spec()["script"])?;
        Ok(Self { script, script_mount, other_mounts })
    }

    fn mounts(&self) -> impl Iterator<Item = &Mount> {
        self.script_mount.iter().chain(&self.other_mounts)
    }

    /// A script can be read without a pod from a ConfigMap, but not from the image.
    fn needs_pod(&self) -> bool {
        let has_script = |mount: &Mount| {
            Path::new(&self.script).starts_with(text(&mount.mount["mountPath"]))
                && mount.objects().next().is_some()
        };
        let is_readable = |mount: &Mount| {
            mount.objects().next().is_some() || mount.volume.get("emptyDir").is_some()
        };
        !self.mounts().any(has_script) || !self.mounts().all(is_readable)
    }
}

/// Returns the path of the script, and the mount that the operator adds for it.
fn locate_script(script: &Value) -> Result<(String, Option<Mount>), TestRunError> {
    let mount_at = |folder: &str, is_read_only: bool, volume: Value| Mount {
        volume,
        mount: json!({ "name": SCRIPT_VOLUME, "mountPath": folder, "readOnly": is_read_only }),
        script_key: None,
    };
    let file_of = |source: &Value| source["file"].as_str().unwrap_or(FILE_DEFAULT).to_owned();

    let claim = &script["volumeClaim"];
    if claim["name"].is_string() {
        // With an absolute path, the claim is mounted at the script's folder.
        let file = file_of(claim);
        let (folder, name) = match file.rsplit_once('/') {
            Some((folder, name)) if file.starts_with('/') => (folder, name),
            _ => (FOLDER_DEFAULT, file.as_str()),
        };
        let source = json!({ "claimName": claim["name"] });
        let volume = json!({ "name": SCRIPT_VOLUME, "persistentVolumeClaim": source });
        let mount = mount_at(folder, claim["readOnly"] == true, volume);
        return Ok((format!("{folder}/{name}"), Some(mount)));
    }

    let config_map = &script["configMap"];
    if config_map["name"].is_string() {
        let volume = json!({ "name": SCRIPT_VOLUME, "configMap": { "name": config_map["name"] } });
        let mut mount = mount_at(FOLDER_DEFAULT, true, volume);
        mount.script_key = Some(file_of(config_map));
        return Ok((format!("{FOLDER_DEFAULT}/{}", file_of(config_map)), Some(mount)));
    }

    match script["localFile"].as_str() {
        Some(path) => Ok((path.to_owned(), None)),
        None => {
            let expected = "a `configMap` or `volumeClaim` with a `name`, or a `localFile`";
            Err(TestRunError::wrong_type("spec.script", expected))
        }
    }
}

impl Mount {
    /// The ConfigMaps and Secrets of the volume, each with the field that names it.
    fn objects(&self) -> impl Iterator<Item = (Reference<'_>, &Value)> {
        let sources =
            std::iter::once(&self.volume).chain(items(&self.volume["projected"]["sources"]));
        sources.filter_map(|source| Reference::within(source, OBJECT_FIELDS))
    }

    /// Returns the files that an object gives this mount, by their paths in the pod.
    fn files(
        &self,
        reference: Reference<'_>,
        field: &Value,
        mut data: Data,
    ) -> Result<Data, TestRunError> {
        if let Some(script) = &self.script_key {
            reference.value(&data, script)?;
        }
        if field["items"].is_array() {
            let mut selected = Data::new();
            for item in items(&field["items"]) {
                let bytes = reference.value(&data, text(&item["key"]))?;
                selected.extend(bytes.map(|bytes| (text(&item["path"]).to_owned(), bytes)));
            }
            data = selected;
        }

        let folder = text(&self.mount["mountPath"]).trim_end_matches('/');
        let part = text(&self.mount["subPath"]);
        let place = |(name, bytes): (String, Vec<u8>)| {
            let within = Path::new(&name).strip_prefix(part).ok()?.to_str()?;
            Some((format!("{folder}/{within}").trim_end_matches('/').to_owned(), bytes))
        };
        Ok(data.into_iter().filter_map(place).collect())
    }
}

/// Says what differs for the workers, which get the script's files, but no volumes.
fn omissions_of(runner: &Value, needs_pod: bool) -> Vec<String> {
    let image = if needs_pod {
        "it only reads the script, and workers run Hyperscale; choose their image with --image"
    } else {
        "workers run Hyperscale; choose their image with --image"
    };
    let reasons = [
        ("image", image),
        ("imagePullPolicy", "it does not apply to the workers' image; use --pod-patch"),
        ("initContainers", "they run once, before the script is read, and not beside each worker"),
        (
            "volumeMounts",
            "the script can read these files, but handleSummary() writes on this machine",
        ),
    ];
    let given = reasons.into_iter().filter(|(field, _)| !runner[field].is_null());
    given.map(|(field, reason)| format!("spec.runner.{field}: {reason}")).collect()
}

async fn pack_in_pod(
    manifest: &Manifest,
    layout: &Layout,
    variables: &Variables,
    objects: &Objects,
    platform: &PlatformArgs,
) -> Result<Vec<u8>, TestRunError> {
    let pod = reader_pod(manifest, layout)?;
    if platform.dry_run {
        return Err(TestRunError::DryRunNeedsPod);
    }
    for volume in items(&pod["spec"]["volumes"]) {
        if let Some(claim) = volume["persistentVolumeClaim"]["claimName"].as_str() {
            objects.check_claim_exists(claim).await?;
        }
    }

    say(&format!(
        "reading {} in a pod of {}",
        layout.script,
        text(&pod["spec"]["containers"][0]["image"])
    ));
    let mut signals = Signals::new().map_err(TestRunError::Other)?;
    let command = archive_command(&layout.script, variables);
    let output = objects.reader.output_of_pod(pod, command, platform.start_timeout, signals.next());

    let failure = match output.await {
        Ok(Some(archive)) => return Ok(archive),
        Ok(None) => Failure::new(Exit::Interrupted, "interrupted before the test started"),
        Err(error) => Failure::from(error),
    };
    // The script may have logged a secret before it failed.
    Err(TestRunError::Other(Failure::new(failure.exit(), variables.mask(&failure.to_string()))))
}

fn reader_pod(manifest: &Manifest, layout: &Layout) -> Result<Value, TestRunError> {
    let runner = manifest.runner();
    let mut pod = pod_beside_runners(manifest);
    let script_volume = layout.script_mount.iter().map(|mount| &mount.volume);
    pod["spec"]["volumes"] = script_volume.chain(items(&runner["volumes"])).cloned().collect();

    let container = &mut pod["spec"]["containers"][0];
    container["image"] = json!(runner["image"].as_str().unwrap_or(IMAGE_DEFAULT));
    container["volumeMounts"] = layout.mounts().map(|mount| mount.mount.clone()).collect();
    copy(&runner["imagePullPolicy"], container, "imagePullPolicy");
    copy(&runner["resources"], container, "resources");

    let mut init_containers = Vec::new();
    for (index, given) in items(&runner["initContainers"]).enumerate() {
        let path = format!("spec.runner.initContainers[{index}]");
        if !given.is_object() {
            return Err(TestRunError::wrong_type(&path, "a mapping"));
        }
        if given["restartPolicy"] == "Always" {
            let reason = "it is a sidecar; move it to a --pod-patch, so that each worker gets it";
            return Err(TestRunError::Unsupported { path, reason });
        }

        // The operator completes init containers in the same way.
        let mut container = given.clone();
        container["name"] =
            json!(given["name"].as_str().map_or(format!("k6-init-{index}"), str::to_owned));
        let script_mount = layout.script_mount.iter().map(|mount| &mount.mount);
        container["volumeMounts"] =
            script_mount.chain(items(&given["volumeMounts"])).cloned().collect();
        container["terminationMessagePolicy"] = json!("FallbackToLogsOnError");
        copy(&runner["imagePullPolicy"], &mut container, "imagePullPolicy");
        copy(&runner["containerSecurityContext"], &mut container, "securityContext");
        init_containers.push(container);
    }
    pod["spec"]["initContainers"] = Value::Array(init_containers);
    Ok(pod)
}

/// The shell command that writes the archive to standard output. The variables decide which files
/// the script opens, but stay out of the archive.
fn archive_command(script: &str, variables: &Variables) -> String {
    let is_name = |name: &str| {
        name.starts_with(|first: char| !first.is_ascii_digit())
            && name.chars().all(|char| char.is_ascii_alphanumeric() || char == '_')
    };

    let mut words =
        vec!["exec k6 archive --exclude-env-vars -O -".to_owned(), quote(script).into()];
    for (name, value) in variables.values.iter().filter(|(name, _)| is_name(name)) {
        words.push(format!("-e {}", quote(&format!("{name}={value}"))));
    }
    words.join(" ") + " </dev/null\n"
}

/// Returns the place of a pod's path below `root`, which it must not leave.
fn below(root: &Path, path: &str) -> Result<PathBuf, TestRunError> {
    let mut place = root.to_owned();
    for component in Path::new(path).components() {
        match component {
            Component::Normal(name) => place.push(name),
            Component::RootDir | Component::CurDir => {}
            Component::ParentDir | Component::Prefix(_) => {
                return Err(TestRunError::wrong_type(path, "a path without `..`"));
            }
        }
    }
    Ok(place)
}

fn write_below(root: &Path, path: &str, bytes: &[u8]) -> Result<PathBuf, TestRunError> {
    let place = below(root, path)?;
    std::fs::create_dir_all(place.parent().unwrap_or(root))?;
    std::fs::write(&place, bytes)?;
    Ok(place)
}
