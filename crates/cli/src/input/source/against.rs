//! `--against`: compiles a test a second time, for the old build of its target.

use hyperscale_locust::{LiveControl, is_locustfile};
use hyperscale_plan::{ComparisonTerms, Pick, Plan};
use hyperscale_runner::Test;
use hyperscale_runner::exit::Failure;
use hyperscale_yaml::Compiled;
use url::Url;

use crate::console::print::say;
use crate::flags::address::{Against, as_url};
use crate::flags::load::LoadArgs;
use crate::flags::locust::LocustfileMode;

/// Compiles a test for both builds. `compile` does so for one, from a source and its flags.
pub(super) fn compile_builds(
    source: &str,
    args: &LoadArgs,
    compile: impl Fn(&str, &LoadArgs) -> Result<Test, Failure>,
) -> Result<Test, Failure> {
    if source == "-" {
        return Err(Failure::invalid("--against reads the test twice, so save it in a file"));
    }
    if args.against.iter().filter(|value| matches!(value, Against::Url(_))).count() > 1 {
        let message = "--against takes one URL; for a test with several hosts, use NAME=VALUE";
        return Err(Failure::invalid(message));
    }

    // A master could direct only one of the builds.
    let new_args = LoadArgs { live_control: LiveControl::Unavailable, ..args.clone() };
    let mut test = compile(source, &new_args)?;

    let mut old = OldTest { source: source.to_owned(), args: new_args };
    old.args.usage =
        if args.usage == LocustfileMode::Plan { args.usage } else { LocustfileMode::Detached };
    for value in &args.against {
        old.apply(value, &test)?;
    }
    let Compiled { plan, secrets, blobs, files, .. } = compile(&old.source, &old.args)
        .map_err(|failure| Failure::new(failure.exit(), format!("for the old build, {failure}")))?
        .compiled;

    let compiled = &mut test.compiled;
    let servers = args.against.iter().filter_map(server_of);
    let servers = servers.map(|server| secrets.mask(&server)).collect();
    let terms = ComparisonTerms { servers, ..args.comparison.clone() };
    (compiled.plan.pair_with(&mut compiled.secrets, (plan, secrets), terms))
        .map_err(|error| Failure::invalid(format!("--against: {error}")))?;
    compiled.files.extend(files);
    for (hash, bytes) in blobs {
        if compiled.blobs.iter().all(|(known, _)| *known != hash) {
            compiled.blobs.push((hash, bytes));
        }
    }

    warn_of_unique_rows(&compiled.plan);
    Ok(test)
}

/// The server that a value of `--against` names, if it is the URL of a web server.
fn server_of(value: &Against) -> Option<String> {
    let (Against::Url(text) | Against::Variable { value: text, .. }) = value;
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"))?;
    Some(url.origin().ascii_serialization())
}

/// What is compiled for the old build.
struct OldTest {
    source: String,
    args: LoadArgs,
}

impl OldTest {
    fn apply(&mut self, value: &Against, new: &Test) -> Result<(), Failure> {
        match value {
            Against::Url(url) => self.set_target(url, new),
            Against::Variable { name, value } => self.set_variable(name, value, new),
        }
    }

    fn set_target(&mut self, url: &str, new: &Test) -> Result<(), Failure> {
        if let Err(error) = Url::parse(url) {
            return Err(Failure::invalid(format!("--against: the URL is invalid: {error}")));
        }

        if let Some(tested) = as_url(&self.source) {
            self.source = on_other_server(&tested, url);
        } else if is_locustfile(&self.source) {
            self.args.locust.host = Some(url.to_owned());
        } else if new.script.is_some() {
            return Err(Failure::invalid(format!(
                "a script has no target to replace; name the variable from which it reads its \
                 address, as in --against BASE_URL={url}"
            )));
        } else {
            self.args.sets.push(format!("target={url}"));
        }
        Ok(())
    }

    fn set_variable(&mut self, name: &str, value: &str, new: &Test) -> Result<(), Failure> {
        let plan = &new.compiled.plan;
        let variables = plan.invocation.iter().flat_map(|invocation| &invocation.variables);
        let reads_environment = plan.env.contains_key(name)
            || variables.clone().any(|it| it.name == name || it.secret.as_deref() == Some(name));

        if new.script.is_some() || is_locustfile(&self.source) {
            self.args.script.env.push(format!("{name}={value}"));
        } else if plan.vars.contains_key(name) {
            self.args.sets.push(format!("vars.{name}={value}"));
        } else if name == "target" {
            self.set_target(value, new)?;
        } else if reads_environment || plan.source.as_ref().is_some_and(|text| text.contains(name))
        {
            self.args.variables.push((name.to_owned(), value.to_owned()));
        } else {
            return Err(Failure::invalid(format!(
                "--against: the test has no variable `{name}` in `vars`, `env` or `secrets`"
            )));
        }
        Ok(())
    }
}

/// The URL of the old build. If it names only a server, it gets the path of the `tested` URL.
fn on_other_server(tested: &str, old: &str) -> String {
    let is_only_server =
        Url::parse(old).is_ok_and(|url| url.path() == "/" && url.query().is_none());
    let after_scheme = tested.split_once("://").map_or(tested, |(_, rest)| rest);

    // The path is taken as it was typed, because parsing would encode its placeholders.
    match after_scheme.find(['/', '?']) {
        Some(start) if is_only_server => {
            format!("{}{}", old.trim_end_matches('/'), &after_scheme[start..])
        }
        Some(_) | None => old.to_owned(),
    }
}

fn warn_of_unique_rows(plan: &Plan) {
    for source in plan.data.iter().filter(|source| source.pick == Pick::Unique) {
        say(&format!(
            "warning: each unique row of `{}` is used once for each build, so the builds must not \
             share a database",
            source.name
        ));
    }
}

#[cfg(test)]
mod tests;
