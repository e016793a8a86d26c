//! Flags for how the jobs of several clients share a datacenter.

use hyperscale_api_server::Tokens;
use hyperscale_gate::{Allowances, PerClient};
use hyperscale_model::ClientId;
use hyperscale_node::Sizing;
use hyperscale_plan::Priority;
use hyperscale_runner::exit::{Exit, Failure};

use crate::flags::values::ValueError;

/// A value of the form `[CLIENT=]VALUE`.
#[derive(Debug, Clone)]
struct Limit<T> {
    /// `None` if the limit is for all clients.
    client: Option<ClientId>,
    value: T,
}

#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Sharing")]
pub(crate) struct SharingArgs {
    /// Maximum number of cores that one client can use in a datacenter. Add a client name to limit
    /// only that client; repeatable [default: no limit]
    #[arg(long, value_name = "[CLIENT=]N", value_parser = cores, value_delimiter = ',',
          env = "HYPERSCALE_MAX_CORES")]
    max_cores: Vec<Limit<u32>>,
    /// Highest priority that a client can give to a job. Add a client name to limit only that
    /// client; repeatable [default: critical]
    #[arg(long, value_name = "[CLIENT=]PRIORITY", value_parser = priority, value_delimiter = ',',
          env = "HYPERSCALE_MAX_PRIORITY")]
    max_priority: Vec<Limit<Priority>>,
    /// How many cores a job gets if it does not set --cores. With `need`, the job gets as many as
    /// its load requires. With `all`, it gets all free cores
    #[arg(long, value_name = "HOW", default_value = "need", value_parser = ["need", "all"],
          env = "HYPERSCALE_SIZING")]
    sizing: String,
}

impl SharingArgs {
    pub(crate) fn sizing(&self) -> Sizing {
        if self.sizing == "all" { Sizing::All } else { Sizing::Need }
    }

    /// Rejects a limit for a client without a token: a typo would leave the intended client
    /// unlimited.
    pub(crate) fn allowances(&self, tokens: &Tokens) -> Result<Allowances, Failure> {
        Ok(Allowances {
            cores: per_client("--max-cores", &self.max_cores, tokens)?,
            priority: per_client("--max-priority", &self.max_priority, tokens)?,
        })
    }
}

fn per_client<T: Copy>(
    flag: &str,
    limits: &[Limit<T>],
    tokens: &Tokens,
) -> Result<PerClient<T>, Failure> {
    let mut merged = PerClient { all: None, own: Default::default() };
    for Limit { client, value } in limits {
        let previous = match client {
            None => merged.all.replace(*value),
            Some(client) if tokens.0.iter().any(|token| token.client == *client) => {
                merged.own.insert(client.clone(), *value)
            }
            Some(client) => {
                let message = format!("{flag} names `{}`, but no --token does", client.as_str());
                return Err(Failure::new(Exit::Invalid, message));
            }
        };

        if previous.is_some() {
            let whom = client.as_ref().map_or("all clients", ClientId::as_str);
            return Err(Failure::new(Exit::Invalid, format!("{flag} is given twice for {whom}")));
        }
    }
    Ok(merged)
}

fn split_client(text: &str) -> Limit<&str> {
    match text.rsplit_once('=') {
        Some((client, value)) => {
            Limit { client: Some(ClientId::from(client.trim())), value: value.trim() }
        }
        None => Limit { client: None, value: text.trim() },
    }
}

fn cores(text: &str) -> Result<Limit<u32>, ValueError> {
    let Limit { client, value } = split_client(text);
    match value.parse() {
        Ok(cores @ 1..) => Ok(Limit { client, value: cores }),
        _ => Err(ValueError::Expected("a number of cores from 1, such as `8` or `ci=32`")),
    }
}

fn priority(text: &str) -> Result<Limit<Priority>, ValueError> {
    let Limit { client, value } = split_client(text);
    match Priority::ALL.into_iter().find(|priority| priority.as_str() == value) {
        Some(priority) => Ok(Limit { client, value: priority }),
        None => Err(ValueError::Expected(
            "low, normal, high or critical, such as `normal` or `ci=high`",
        )),
    }
}
