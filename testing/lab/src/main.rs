//! The command line of the lab. It exits with 0 if all rules pass, with 1 if one does not, and with
//! 2 if it cannot run.

#![expect(clippy::print_stdout, clippy::print_stderr, reason = "this is a command")]

use std::fmt;
use std::num::{NonZero, ParseIntError};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, Parser, ValueEnum as _};
use hyperscale_lab::case::{Case, Language};
use hyperscale_lab::{
    Family, LabError, Observation, RealRun, Recording, Tally, examine, run_real, run_virtual,
};

/// Compares what Hyperscale reports with the log of its target.
#[derive(Debug, Parser)]
enum Command {
    /// Run cases on a paused clock
    Virtual(Selection),
    /// Run cases with processes and sockets
    Real {
        #[command(flatten)]
        selection: Selection,
        /// The program under test
        #[arg(long, default_value = "target/debug/hyperscale")]
        hyperscale: PathBuf,
        /// The languages; a family leaves out those that it does not support
        #[arg(long, value_delimiter = ',', default_value = "yaml,k6,locust")]
        languages: Vec<Language>,
        /// Save each run as a recording in this folder
        #[arg(long)]
        record: Option<PathBuf>,
    },
    /// Evaluate recorded runs again
    Recorded {
        /// The recordings
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
}

#[derive(Debug, Args)]
struct Selection {
    /// The families of cases [default: all that can run in this way]
    #[arg(value_delimiter = ',')]
    families: Vec<Family>,
    /// Seeds and ranges of seeds for each family, such as 7,20..30. A range excludes its end
    #[arg(long, value_delimiter = ',', value_parser = parse_seeds, default_value = "0..10")]
    seeds: Vec<Vec<u64>>,
    /// The number of cases that run in parallel [default: the number of cores]
    #[arg(long)]
    at_once: Option<NonZero<usize>>,
    /// Write the case, the log, and the outputs of each run into this folder
    #[arg(long)]
    keep: Option<PathBuf>,
}

fn parse_seeds(text: &str) -> Result<Vec<u64>, ParseIntError> {
    match text.split_once("..") {
        Some((start, end)) => Ok((start.parse()?..end.parse()?).collect()),
        None => Ok(vec![text.parse()?]),
    }
}

/// The name of a drawn case.
struct CaseName {
    family: Family,
    language: Language,
    seed: u64,
}

impl fmt::Display for CaseName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let language = format!("{:?}", self.language).to_lowercase();
        write!(f, "{}-{language}-{}", self.family.name(), self.seed)
    }
}

impl Selection {
    fn run(
        &self,
        default_families: &[Family],
        languages: &[Language],
        run: impl Fn(&CaseName, &Case) -> Result<Observation, LabError> + Sync,
    ) -> Tally {
        let families = if self.families.is_empty() { default_families } else { &self.families };
        let mut names = Vec::new();
        for &seed in self.seeds.iter().flatten() {
            for &family in families {
                let supported = languages.iter().filter(|language| family.supports(**language));
                names.extend(supported.map(|&language| CaseName { family, language, seed }));
            }
        }

        Tally::of(&names, self.at_once.map_or_else(cores, NonZero::get), |name| {
            examine(|| {
                let case = name.family.draw(name.seed, name.language);
                let observation = run(name, &case)?;
                if let Some(folder) = &self.keep {
                    keep(&folder.join(name.to_string()), &case, &observation)?;
                }
                Ok((case, observation))
            })
        })
    }
}

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, NonZero::get)
}

fn keep(folder: &Path, case: &Case, observation: &Observation) -> Result<(), LabError> {
    let Observation { log, outputs } = observation;
    std::fs::create_dir_all(folder)?;
    std::fs::write(folder.join("case.json"), serde_json::to_string_pretty(case)?)?;
    std::fs::write(folder.join("log.json"), serde_json::to_string_pretty(log)?)?;
    std::fs::write(folder.join("summary.json"), format!("{:#}", outputs.summary))?;
    Ok(std::fs::write(folder.join("series.csv"), &outputs.csv)?)
}

fn run(command: Command) -> Result<Tally, LabError> {
    // Each connection of a virtual run takes two descriptors.
    hyperscale_system::limits::raise_descriptor_limit()?;

    match command {
        Command::Virtual(selection) => {
            Ok(selection.run(&Family::VIRTUAL, &[Language::Yaml], |_, case| run_virtual(case)))
        }
        Command::Real { selection, hyperscale, languages, record } => {
            let program = hyperscale.canonicalize()?;
            let mut families = Family::value_variants().to_vec();
            families.retain(|family| *family != Family::Comparisons);

            Ok(selection.run(&families, &languages, |name, case| {
                let RealRun { observation, record: bytes } = run_real(case, &program)?;
                if let Some(folder) = &record {
                    let recording = Recording {
                        case: case.clone(),
                        log: observation.log.clone(),
                        record: bytes,
                    };
                    recording.save(&folder.join(format!("{name}.gz")))?;
                }
                Ok(observation)
            }))
        }
        Command::Recorded { files } => {
            let files: Vec<_> = files.iter().map(|file| file.to_string_lossy()).collect();
            Ok(Tally::of(&files, cores(), |file| {
                examine(|| Recording::load(Path::new(&**file))?.replay())
            }))
        }
    }
}

fn main() -> ExitCode {
    match run(Command::parse()) {
        Ok(tally) => {
            println!("{tally}");
            if tally.has_passed() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::from(2)
        }
    }
}
