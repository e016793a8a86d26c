//! Settings of requests and of the job: `defaults` and `run`.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use hyperscale_expr::compile_template;
use hyperscale_plan::expr::{Expr, Piece, Var};
use hyperscale_plan::limits::SAMPLES_MAX;
use hyperscale_plan::units::show_duration;
use hyperscale_plan::{
    BestEffort, DEADLINE_DEFAULT, Datacenters, Dns, DnsFamily, DnsSelect, Load, NetSettings, Plan,
    Priority, RunSettings, Split, Tls, TlsVersion,
};
use hyperscale_protocol_http::{
    Connections, Cookies, HttpSettings, HttpVersion, POOL_MAX, REDIRECTS_MAX,
};

use super::{Compiler, Fields};
use crate::diagnostics::Draft;
use crate::shape::{Consts, expected, expr_error};
use crate::yaml::{Kind, Node};

const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);
const REDIRECTS_DEFAULT: u32 = 5;
/// Maximum number of pooled connections per core and host.
const POOL_DEFAULT: u32 = 100;
/// Added to the planned duration for the default deadline.
const DEADLINE_MARGIN: Duration = Duration::from_secs(300);

impl<'n> Compiler<'n> {
    pub(super) fn defaults(&mut self, file: Fields<'n>) {
        let fields = file.below("defaults");
        self.defaults.timeout =
            self.read(fields.get("timeout"), Consts::positive).unwrap_or(TIMEOUT_DEFAULT);
        let redirects = fields.below("http").get("redirects");
        self.defaults.redirects = self
            .read(redirects, |consts, node| consts.count_u32(node, 0, REDIRECTS_MAX))
            .unwrap_or(REDIRECTS_DEFAULT);
        self.defaults.like = fields.below("http").get("like");
        self.defaults.headers = fields.get("headers");
        self.defaults.auth = fields.get("auth");
    }

    pub(super) fn http_settings(&mut self, file: Fields<'n>) -> HttpSettings {
        let basis = HttpSettings::default();
        let http = file.below("defaults").below("http");
        let version = match self.read_choice(http.get("version")).as_deref() {
            Some("1.1") => HttpVersion::V1,
            Some("2") => HttpVersion::V2,
            Some("3") => HttpVersion::V3,
            _ => HttpVersion::Auto,
        };
        let is_pool = self.read_choice(http.get("connections")).as_deref() == Some("pool");
        let size = self.read(http.get("pool_size"), |c, node| c.count_u32(node, 1, POOL_MAX));
        if let Some((key, _)) = http.entry("pool_size")
            && !is_pool
        {
            self.collector.push(
                Draft::error(key.span, "`pool_size` requires `connections: pool`").link("http"),
            );
        }
        HttpSettings {
            version,
            connections: if is_pool {
                Connections::Pool { size: size.unwrap_or(POOL_DEFAULT) }
            } else {
                Connections::PerVu
            },
            max_requests: self
                .read(http.get("max_requests"), |c, node| c.within(node, 1, u64::MAX)),
            max_age: self.read(http.get("max_age"), Consts::positive),
            idle: self.read(http.get("idle"), Consts::positive),
            cookies: match self.read_choice(http.get("cookies")).as_deref() {
                Some("false" | "False" | "FALSE") => Cookies::Off,
                Some("per-vu") => Cookies::PerVu,
                Some("per-iteration") => Cookies::PerIteration,
                _ => basis.cookies,
            },
            compression: (self.read(http.get("compression"), Consts::bool))
                .unwrap_or(basis.compression),
            traces: self.traces(file),
        }
    }

    pub(super) fn net_settings(&mut self, file: Fields<'n>) -> NetSettings {
        let basis = NetSettings::default();
        let [http, net, tls_fields] =
            ["http", "net", "tls"].map(|key| file.below("defaults").below(key));
        NetSettings {
            connect_timeout: (self.read(http.get("connect_timeout"), Consts::positive))
                .unwrap_or(basis.connect_timeout),
            tls_timeout: (self.read(tls_fields.get("handshake_timeout"), Consts::positive))
                .unwrap_or(basis.tls_timeout),
            first_byte_timeout: self.read(http.get("first_byte_timeout"), Consts::positive),
            source_ips: self.addresses(net.get("source_ips")),
            resolve: (net.below("resolve").iter())
                .map(|(host, _, node)| (host.to_ascii_lowercase(), self.addresses(Some(node))))
                .collect::<BTreeMap<_, _>>(),
            renews_connections: false,
            blocked: Vec::new(),
            dns: self.dns(net.below("dns")),
            proxy: net.get("proxy").and_then(|node| self.proxy(node)),
            no_proxy: self.proxy_exceptions(net.get("no_proxy")),
            // The limits are read later, because they depend on the workflows.
            bandwidth: None,
            tls: self.tls(tls_fields),
        }
    }

    fn addresses<A: FromStr>(&mut self, node: Option<&Node>) -> Vec<A> {
        let Some(texts) = self.read(node, Consts::texts) else { return Vec::new() };
        let mut addresses = Vec::new();
        for (text, node) in texts {
            match text.parse() {
                Ok(address) => addresses.push(address),
                Err(_) => {
                    let draft = expected(node, "an IP address such as `10.0.0.7`");
                    self.collector.push_once(draft.link("network"));
                }
            }
        }
        addresses
    }

    fn dns(&mut self, fields: Fields<'n>) -> Dns {
        Dns {
            family: match self.read_choice(fields.get("family")).as_deref() {
                Some("v4") => DnsFamily::V4,
                Some("v6") => DnsFamily::V6,
                _ => DnsFamily::Auto,
            },
            prefer: DnsFamily::Auto,
            select: match self.read_choice(fields.get("select")).as_deref() {
                Some("first") => DnsSelect::First,
                Some("random") => DnsSelect::Random,
                _ => DnsSelect::RoundRobin,
            },
            ttl: self.read(fields.get("ttl"), Consts::duration),
        }
    }

    fn tls(&mut self, fields: Fields<'n>) -> Tls {
        let mut version = |name| match self.read_choice(fields.get(name)).as_deref() {
            Some("1.2") => Some(TlsVersion::V1_2),
            Some("1.3") => Some(TlsVersion::V1_3),
            _ => None,
        };
        let (min, max) = (version("min"), version("max"));
        if let (Some(min), Some(max), Some((key, _))) = (min, max, fields.entry("max"))
            && min > max
        {
            self.error(key.span, "`max` is lower than `min`");
        }
        if let (Some((key, _)), None) = (fields.entry("cert"), fields.get("key")) {
            let draft = Draft::error(key.span, "`cert` requires `key`").link("tls");
            self.collector.push(draft);
        }
        Tls {
            ca: self.certificates(fields.get("ca")),
            cert: self.certificates(fields.get("cert")),
            key_secret: fields.get("key").and_then(|node| self.tls_key(node)),
            server_name: self.read(fields.get("server_name"), Consts::text),
            min,
            max,
            insecure: self.read(fields.get("insecure"), Consts::bool).unwrap_or(false),
            resume: self.read(fields.get("resume"), Consts::bool).unwrap_or(false),
        }
    }

    fn certificates(&mut self, node: Option<&'n Node>) -> Option<String> {
        let node = node?;
        let text = self.read_text_file(node)?;
        if !text.contains("-----BEGIN CERTIFICATE-----") {
            self.error(node.span, "the file does not contain a certificate in PEM format");
        }
        Some(text)
    }

    /// The name of the secret that holds the client's key. A key from a file becomes one.
    fn tls_key(&mut self, node: &'n Node) -> Option<String> {
        let text = node.as_text()?;
        if text.contains("${secrets.") {
            self.runtime.secrets.clone_from(&self.secret_names);
            let template =
                compile_template(text, &self.names(false)).map_err(|error| expr_error(node, error));
            let template = self.ok_or_report(template)?;
            let [Piece::Placeholder(Expr::Var(Var::Secret(index)))] = template.0.as_slice() else {
                self.error(node.span, "`key` must be a file or one secret");
                return None;
            };
            return self.secret_names.get(usize::from(*index)).cloned();
        }
        let key = self.read_text_file(node)?;
        // A name that no declared secret can have.
        let name = "defaults.tls.key".to_owned();
        self.secrets.0.insert(name.clone(), key);
        self.secret_names.push(name.clone());
        Some(name)
    }

    pub(super) fn run_settings(&mut self, file: Fields<'n>, plan: &Plan) -> RunSettings {
        let fields = file.below("run");
        let is_each = self.read(fields.get("each"), Consts::bool).unwrap_or(false);
        let split = self.split(fields, is_each);
        let samples = file.below("defaults").get("samples");
        let samples = self.read(samples, |consts, node| consts.count_u32(node, 0, SAMPLES_MAX));
        let mut settings = RunSettings {
            samples: samples.unwrap_or(plan.run.samples),
            // The command that writes the log turns this on.
            logs_failures: false,
            datacenters: self.datacenters(fields, &split),
            split,
            deadline: Duration::MAX,
            priority: match self.read_choice(fields.get("priority")).as_deref() {
                Some("critical") => Priority::Critical,
                Some("high") => Priority::High,
                Some("low") => Priority::Low,
                _ => Priority::Normal,
            },
            best_effort: self.best_effort(fields),
            max_missing: self.read(fields.get("max_missing"), Consts::share),
            max_latency: self.read(fields.get("max_latency"), Consts::positive),
            seed: self.read(fields.get("seed"), Consts::count).unwrap_or(0),
            start_at: self.read(fields.get("start_at"), Consts::instant),
            cores: None,
            workers: None,
            observe: self.observe(file, plan),
            warmup: self.read(file.get("warmup"), Consts::duration).unwrap_or_default(),
            searching: None,
        };
        let unlimited = Plan { run: settings.clone(), ..plan.clone() };
        if let (Some(node), Err(why)) = (file.get("warmup"), unlimited.check_warmup()) {
            self.error(node.span, why.to_string());
        }
        let planned = unlimited.planned_duration();
        let stop = plan.workflows.iter().map(|workflow| workflow.graceful_stop).max();
        let least = planned.saturating_add(stop.unwrap_or_default());
        settings.deadline = match fields.get("deadline") {
            None => DEADLINE_DEFAULT.max(least.saturating_add(DEADLINE_MARGIN)),
            Some(node) => {
                let deadline = self.read(Some(node), Consts::positive).unwrap_or(DEADLINE_DEFAULT);
                let certain = minimum_duration(&unlimited);
                if deadline < certain {
                    self.collector.push(
                        Draft::warning(
                            node.span,
                            format!(
                                "the deadline is too short: the loads take {}",
                                show_duration(certain)
                            ),
                        )
                        .link("run"),
                    );
                }
                deadline
            }
        };
        settings
    }

    fn datacenters(&mut self, fields: Fields<'n>, split: &Split) -> Datacenters {
        let Some((key, node)) = fields.entry("datacenters") else {
            return match split {
                Split::Shares(shares) => Datacenters::Named(shares.keys().cloned().collect()),
                Split::Weighted | Split::Even | Split::Each => Datacenters::Choose(1),
            };
        };
        let datacenters = match &node.kind {
            Kind::Scalar(_) if self.read_choice(Some(node)).as_deref() == Some("all") => {
                Datacenters::All
            }
            Kind::Scalar(_) => {
                let count = self.read(Some(node), |c, node| c.count_u32(node, 1, 1_000));
                Datacenters::Choose(count.and_then(|n| u16::try_from(n).ok()).unwrap_or(1))
            }
            Kind::List(_) | Kind::Map(_) => {
                let texts = self.read(Some(node), Consts::texts).unwrap_or_default();
                let mut names: Vec<String> = Vec::new();
                for (name, node) in texts {
                    if names.contains(&name) {
                        self.error(node.span, format!("duplicate datacenter `{name}`"));
                    } else {
                        names.push(name);
                    }
                }
                if names.is_empty() {
                    self.collector
                        .push_once(Draft::error(node.span, "the list of datacenters is empty"));
                }
                Datacenters::Named(names)
            }
        };
        if let Split::Shares(shares) = split {
            let agrees = matches!(&datacenters, Datacenters::Named(names)
                if names.len() == shares.len() && names.iter().all(|name| shares.contains_key(name)));
            if !agrees {
                self.collector.push(
                    Draft::error(
                        key.span,
                        "`split` and `datacenters` must contain the same datacenters",
                    )
                    .link("run"),
                );
            }
        }
        datacenters
    }

    fn split(&mut self, fields: Fields<'n>, is_each: bool) -> Split {
        let Some((key, node)) = fields.entry("split") else {
            return if is_each { Split::Each } else { Split::Weighted };
        };
        if is_each {
            self.collector.push(
                Draft::error(
                    key.span,
                    "`split` cannot be combined with `each: true`, which runs the whole load in each datacenter",
                )
                .link("run"),
            );
        }
        let Kind::Map(entries) = &node.kind else {
            let is_even = self.read_choice(Some(node)).as_deref() == Some("even");
            return if is_even { Split::Even } else { Split::Weighted };
        };
        // In hundredths of a percent.
        let mut shares = BTreeMap::new();
        for (name, node) in entries {
            let share = self.read(Some(node), Consts::share).unwrap_or(0.0);
            let name = name.as_text().unwrap_or_default().to_owned();
            shares.insert(name, hundredths(share));
        }
        let sum: u32 = shares.values().fold(0, |sum, share| sum.saturating_add(*share));
        if sum != 10_000 && !self.collector.has_errors() {
            let percent = f64::from(sum) / 100.0;
            self.collector.push(
                Draft::error(key.span, format!("the shares add up to {percent}%, not 100%"))
                    .link("run"),
            );
        }
        Split::Shares(shares)
    }

    fn best_effort(&mut self, fields: Fields<'n>) -> Option<BestEffort> {
        let fields = Fields::of(fields.get("best_effort")?);
        let count = self.read(fields.get("min_datacenters"), |c, node| c.count_u32(node, 1, 1_000));
        let deadline = self.read(fields.get("deadline"), Consts::positive);
        Some(BestEffort {
            min_datacenters: count.and_then(|n| u16::try_from(n).ok()).unwrap_or(1),
            deadline: deadline.unwrap_or_default(),
        })
    }
}

/// Minimum duration of the test: loads with a fixed number of iterations may end at once.
fn minimum_duration(plan: &Plan) -> Duration {
    let mut plan = plan.clone();
    for workflow in &mut plan.workflows {
        match &mut workflow.load {
            Load::PerVuIterations { max_duration, .. }
            | Load::SharedIterations { max_duration, .. }
            | Load::Once { max_duration } => *max_duration = Duration::ZERO,
            Load::ConstantVus { .. }
            | Load::RampingVus { .. }
            | Load::ConstantArrivalRate { .. }
            | Load::RampingArrivalRate { .. }
            | Load::ExternallyControlled { .. } => {}
        }
    }
    plan.planned_duration()
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a share is from 0 to 1"
)]
fn hundredths(share: f64) -> u32 {
    (share * 10_000.0).round() as u32
}
