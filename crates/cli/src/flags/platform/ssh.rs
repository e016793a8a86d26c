//! The flags that only `--on ssh` has.

use std::path::{Path, PathBuf};

use hyperscale_plan::{Capabilities, Plan, RunSettings};
use hyperscale_provision::Binaries;
use hyperscale_provision::ssh::{Datacenter, Settings, read_hosts};
use hyperscale_runner::exit::{Exit, Failure};

use super::datacenters::{required_datacenters, use_all_datacenters};

const HEADING: &str = "SSH";
const DEFAULT_DATACENTER: &str = "ssh";

/// Flags for the hosts of a test.
#[derive(Debug, clap::Args)]
pub(super) struct SshArgs {
    /// Machines that each run one worker, such as a,ann@b,c:2222. Repeat the flag for several
    /// datacenters, or use @FILE to read one value per line
    #[arg(long, help_heading = HEADING, value_name = "[DATACENTER=]HOSTS", requires = "on")]
    hosts: Vec<String>,
    /// Configuration file for ssh, as with `ssh -F` [default: ~/.ssh/config]
    #[arg(long, help_heading = HEADING, value_name = "FILE", requires = "on")]
    ssh_config: Option<PathBuf>,
    /// Python interpreter on the hosts, for a locustfile [default: python3]
    #[arg(long, help_heading = HEADING, value_name = "PATH", requires = "on")]
    ssh_python: Option<String>,
}

impl SshArgs {
    /// Returns a flag that must be refused without `--on ssh`.
    pub(super) fn first_given_flag(&self) -> Option<&'static str> {
        let flags = [
            ("--hosts", !self.hosts.is_empty()),
            ("--ssh-config", self.ssh_config.is_some()),
            ("--ssh-python", self.ssh_python.is_some()),
        ];
        flags.into_iter().find_map(|(flag, is_given)| is_given.then_some(flag))
    }

    /// Describes the workers for a test. A test that does not choose its datacenters is changed to
    /// use all.
    pub(super) fn settings(
        &self,
        cores: Option<u32>,
        binaries: &[PathBuf],
        plan: &mut Plan,
    ) -> Result<Settings, Failure> {
        let datacenters = group_hosts(&self.hosts, &mut plan.run)?;

        // With `-F none`, ssh reads no configuration.
        if let Some(path) = self.ssh_config.as_deref().filter(|path| *path != Path::new("none")) {
            path.metadata().map_err(|error| {
                Failure::caused(Exit::Invalid, &format!("cannot read {}", path.display()), &error)
            })?;
        }

        Ok(Settings {
            datacenters,
            config: self.ssh_config.clone(),
            binaries: Binaries::open(binaries)?,
            cores,
            needs_python: plan.needs.contains(Capabilities::PYTHON),
            python: self.ssh_python.clone(),
        })
    }
}

/// Returns at least one datacenter. If the test names exactly one, that is the default for hosts.
fn group_hosts(values: &[String], run: &mut RunSettings) -> Result<Vec<Datacenter>, Failure> {
    if values.is_empty() {
        return Err(Failure::invalid("--on ssh needs machines, such as --hosts a,b,ann@c"));
    }

    let required = required_datacenters(run);
    let default = if let [only] = required.as_slice() { only.as_str() } else { DEFAULT_DATACENTER };
    let datacenters = read_hosts(values, default)
        .map_err(|error| Failure::invalid(format!("--hosts: {error}")))?;

    let names = datacenters.iter().map(|datacenter| datacenter.name.clone()).collect();
    use_all_datacenters(names, run).map_err(|mismatch| {
        Failure::invalid(format!("{mismatch}; group the hosts as --hosts DATACENTER=HOST,HOST"))
    })?;
    Ok(datacenters)
}

#[cfg(test)]
mod tests {
    use hyperscale_plan::Datacenters;

    use super::*;

    #[test]
    fn hosts_must_be_in_the_datacenter_that_the_test_names() {
        let datacenters = Datacenters::Named(vec!["eu".to_owned()]);
        let mut run = RunSettings { datacenters, ..RunSettings::default() };

        let unnamed = group_hosts(&["a,b".to_owned()], &mut run).unwrap();
        let elsewhere = group_hosts(&["us=a".to_owned()], &mut run).unwrap_err();

        assert_eq!(unnamed[0].name, "eu");
        assert!(elsewhere.message().contains("runs in eu, but the datacenters are us"));
    }
}
