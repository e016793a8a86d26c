//! `hyperscale reference`: the manual of test files.

use crate::console::print::print;
use crate::exit::{Exit, Failure};

/// Flags of `reference`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  hyperscale reference | less
  hyperscale reference load")]
pub(crate) struct ReferenceArgs {
    /// Topic such as load, checks or thresholds; everything if absent
    pub(crate) topic: Option<String>,
}

/// Prints the reference of test files, or one section of it.
pub(crate) fn reference(args: &ReferenceArgs) -> Result<Exit, Failure> {
    let page = hyperscale_yaml::reference(hyperscale_protocols::ALL);
    let Some(topic) = &args.topic else {
        print(page.trim_end())?;
        return Ok(Exit::Passed);
    };
    let sections = page.split("\n## ").skip(1).map(|section| {
        let title = section.lines().next().unwrap_or_default();
        (title.to_lowercase().replace(' ', "-").replace('.', ""), section)
    });
    let sections: Vec<(String, &str)> = sections.collect();
    match sections.iter().find(|(name, _)| name == topic) {
        Some((_, section)) => {
            print(&format!("## {}", section.trim_end()))?;
            Ok(Exit::Passed)
        }
        None => {
            let names: Vec<&str> = sections.iter().map(|(name, _)| name.as_str()).collect();
            let message = format!("unknown topic `{topic}`; expected one of {}", names.join(", "));
            Err(Failure::new(Exit::Invalid, message))
        }
    }
}
