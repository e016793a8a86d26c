//! Rebuilds k6's tree of groups and checks from the tags of the recorded series.

use std::collections::BTreeMap;

use hyperscale_metrics::{BuiltIn, Histogram, Stats, Values};
use serde_json::{Value, json};

use crate::script::Script;

/// Returns the `root_group` of the summary. The option `systemTags` can hide groups and checks.
pub(super) fn root_group(stats: &Stats<Histogram>, script: Option<&Script>) -> Value {
    let has_tag = |name: &str| script.is_none_or(|script| script.has_system_tag(name));
    let mut root = Group::default();
    if !has_tag("group") {
        return root.to_json("");
    }

    for (key, values) in &stats.series {
        // A group without checks is known only from its duration.
        let is_check = key.metric == BuiltIn::Checks.definition().name && has_tag("check");
        if !is_check && key.metric != "group_duration" {
            continue;
        }

        let group = root.find_or_add(key.tags.get("group").unwrap_or_default());
        if let Values::Rate { hits, total } = values {
            let name = key.tags.get("check").unwrap_or("others");
            let check = group.checks.entry(name.to_owned()).or_default();
            check.passes += hits;
            check.fails += total - hits;
        }
    }
    root.to_json("")
}

/// A call of `group()`. The name and the path of the root are empty.
#[derive(Default)]
struct Group {
    name: String,
    groups: Vec<Group>,
    checks: BTreeMap<String, Check>,
}

#[derive(Default)]
struct Check {
    passes: u64,
    fails: u64,
}

impl Group {
    /// Returns the group at a path such as `::login::form`, and adds the missing groups on the way.
    fn find_or_add(&mut self, path: &str) -> &mut Self {
        let mut group = self;
        for name in path.split("::").filter(|name| !name.is_empty()) {
            group = match group.groups.iter().position(|subgroup| subgroup.name == name) {
                Some(index) => &mut group.groups[index],
                None => group.groups.push_mut(Self { name: name.to_owned(), ..Self::default() }),
            };
        }
        group
    }

    fn to_json(&self, path: &str) -> Value {
        let groups =
            self.groups.iter().map(|group| group.to_json(&format!("{path}::{}", group.name)));
        let checks = self.checks.iter().map(|(name, Check { passes, fails })| {
            let path = format!("{path}::{name}");
            json!({ "name": name, "path": path, "id": id(&path), "passes": passes, "fails": fails })
        });
        json!({
            "name": self.name,
            "path": path,
            "id": id(path),
            "groups": groups.collect::<Value>(),
            "checks": checks.collect::<Value>(),
        })
    }
}

/// As in k6, the ID of a group or check is the MD5 hash of its path.
fn id(path: &str) -> String {
    use md5::Digest as _;
    const_hex::encode(md5::Md5::digest(path))
}
