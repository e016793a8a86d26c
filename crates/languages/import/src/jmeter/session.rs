//! The managers of cookies, the cache, credentials, and host names.

use std::net::IpAddr;

use super::tree::Element;
use super::{Reader, Scope};
use crate::request::{Auth, Request};
use crate::step::Step;
use crate::text::{Piece, Text};
use crate::yaml::Yaml;

impl<'e> Reader<'_, '_, 'e> {
    /// The settings that JMeter has without any element.
    pub(super) fn set_defaults(&mut self) {
        let cookies = if self.has_cookies { "per-vu" } else { "false" };
        let http = [
            ("like", "jmeter"),
            ("version", "\"1.1\""),
            ("cookies", cookies),
            ("compression", "false"),
            ("redirects", "20"),
        ];
        self.test.http.extend(http.map(|(key, value)| (key, Yaml::plain(value))));
        self.test.defaults.push(("timeout", Yaml::plain("10m")));
    }

    /// The step with which an iteration forgets what its managers say.
    pub(super) fn clearing(&mut self) -> Option<Step> {
        let mut parts = Vec::new();
        for (kind, part, each, by_group) in [
            (
                "CookieManager",
                "cookies",
                "CookieManager.clearEachIteration",
                "CookieManager.controlledByThreadGroup",
            ),
            ("CacheManager", "cache", "clearEachIteration", "CacheManager.controlledByThread"),
        ] {
            let all: Vec<&Element> =
                self.group.managers.iter().copied().filter(|it| it.kind() == kind).collect();
            if let [_, second, ..] = all[..] {
                self.note(second, &format!("the samplers of a thread group share one {kind}"));
            }
            let clears = |it: &&Element| match (it.is(each), it.is(by_group)) {
                (_, true) => self.group.is_new_user,
                (each, false) => each,
            };
            parts.extend((all.iter().filter(|it| clears(it)).count() > 0).then_some(part));
        }
        parts.extend(self.group.is_new_user.then_some("connections"));
        (!parts.is_empty()).then(|| Step::Plain {
            action: "clear",
            value: Yaml::List(parts.into_iter().map(Yaml::plain).collect()),
        })
    }

    /// The manager of a kind that applies: each replaces the one before, so the farthest does.
    fn manager(&mut self, kind: &'static str, scope: &Scope<'e>) -> Option<&'e Element> {
        let all: Vec<&Element> = scope.nearest(kind).collect();
        let (manager, replaced) = all.split_last()?;
        replaced.iter().for_each(|it| it.ignore());
        if !self.group.managers.iter().any(|it| std::ptr::eq(*it, *manager)) {
            self.group.managers.push(manager);
        }
        Some(manager)
    }

    /// The start of a URL, as far as it is known before the test runs.
    fn known_start(&self, request: &Request) -> String {
        let pieces = request.fallback_origin.as_ref().unwrap_or(&request.url).pieces().iter();
        pieces
            .map_while(|piece: &Piece| self.value_of(&[piece.clone()].into_iter().collect()))
            .collect()
    }

    fn use_cookies(&mut self, request: &mut Request, scope: &Scope<'e>) {
        let manager = self
            .manager("CookieManager", scope)
            .filter(|it| it.text("CookieManager.policy") != "ignoreCookies");
        let Some(manager) = manager else {
            return request.keys.extend(self.has_cookies.then(|| ("cookies", Yaml::plain(false))));
        };
        if request.header("cookie").is_some() {
            self.note(
                manager,
                "a `cookie` header is sent with the cookies of the jar, which replace it in JMeter",
            );
        }
        // A request whose host is known only at run time gets all cookies of the plan.
        let url = url::Url::parse(&self.known_start(request)).ok();
        let mut own = Vec::new();
        for cookie in manager.list("CookieManager.cookies") {
            let [domain, path] = ["domain", "path"]
                .map(|it| self.constant(cookie, &format!("Cookie.{it}")).unwrap_or_default());
            let (value, is_secure) =
                (self.text(cookie.text("Cookie.value"), manager), cookie.is("Cookie.secure"));
            let fits = |url: &url::Url| {
                url.host_str().is_some_and(|it| it.ends_with(domain.trim_start_matches('.')))
                    && url.path().starts_with(&path)
                    && (!is_secure || url.scheme() == "https")
            };
            if !value.is_empty() && url.as_ref().is_none_or(fits) {
                own.push(Text::from(cookie.attribute("testname")).and("=").and(value));
            }
        }
        if !own.is_empty() {
            self.test.report.remark(
                &manager.place(),
                "cookies of the plan are a header, which no response replaces",
            );
            request.headers.push(("cookie".to_owned(), Text::joined(own, "; ")));
        }
    }

    fn use_credentials(&mut self, request: &mut Request, scope: &Scope<'e>) {
        let Some(manager) = self.manager("AuthManager", scope) else { return };
        // The credentials of a plan are the same in each iteration.
        manager.text("AuthManager.clearEachIteration");
        manager.text("AuthManager.controlledByThreadGroup");
        let start = self.known_start(request);
        for entry in manager.list("AuthManager.auth_list") {
            let [url, user, password] = ["url", "username", "password"]
                .map(|it| self.text(entry.text(&format!("Authorization.{it}")), manager));
            let kind = match entry.text("Authorization.mechanism") {
                "" | "BASIC" | "BASIC_DIGEST" => Some("basic"),
                "DIGEST" => Some("digest"),
                _ => None,
            };
            match kind.zip(self.value_of(&url)) {
                Some((kind, url))
                    if start.starts_with(&url) && request.header("authorization").is_none() =>
                {
                    request.auth.get_or_insert(Auth::password(kind, user, password));
                }
                Some(_) => {}
                None => self.note(
                    manager,
                    "credentials for Kerberos, or for a URL that varies, are left out",
                ),
            }
        }
    }

    fn use_hosts(&mut self, request: &Request, scope: &Scope<'e>) {
        let mut hosts = Vec::new();
        if let Some(manager) = self.manager("DNSCacheManager", scope) {
            for host in manager.list("DNSCacheManager.hosts") {
                let [name, addresses] = ["Name", "Address"]
                    .map(|it| self.constant(host, &format!("StaticHost.{it}")).unwrap_or_default());
                let all: Result<Vec<IpAddr>, _> =
                    addresses.split(',').map(|it| it.trim().parse()).collect();
                match all.ok().filter(|_| url::Host::parse(&name).is_ok()) {
                    Some(all) => hosts.push((name.to_lowercase(), Yaml::List(all.iter().map(|it| Yaml::literal(&it.to_string())).collect()))),
                    None => self.test.report.note_target(
                        &format!("{name}, {}", manager.place()),
                        "a static host that is not an IP address is left out, so its own name gets the load; set `defaults.net.resolve`",
                    ),
                }
            }
        }
        let Some(host) = url::Url::parse(&self.known_start(request))
            .ok()
            .and_then(|it| it.host_str().map(str::to_owned))
        else {
            return hosts.into_iter().for_each(|(name, to)| {
                self.test.set_host_addresses(&request.place, name, Some(to))
            });
        };
        if hosts.iter().all(|(name, _)| *name != host) {
            self.test.set_host_addresses(&request.place, host, None);
        }
        hosts
            .into_iter()
            .for_each(|(name, to)| self.test.set_host_addresses(&request.place, name, Some(to)));
    }

    /// Applies the managers in the scope of a sampler. Returns a step that must precede it.
    pub(super) fn use_managers(
        &mut self,
        request: &mut Request,
        scope: &Scope<'e>,
    ) -> Option<Step> {
        self.use_cookies(request, scope);
        self.use_credentials(request, scope);
        self.use_hosts(request, scope);
        let Some(cache) = self.manager("CacheManager", scope) else {
            return request
                .has_resources
                .then(|| Step::Plain { action: "clear", value: Yaml::plain("cache") });
        };
        let mode = Yaml::plain(if cache.is("useExpires") { "true" } else { "revalidate" });
        request.keys.extend((request.method == "GET").then_some(("cache", mode)));
        None
    }
}
