//! The state of JMeter's HTTP client: its Cookie, Cache, Authorization, and DNS Cache Managers.

use std::net::IpAddr;

use url::Url;

use super::Reader;
use super::scope::Scope;
use super::tree::Element;
use crate::request::{Auth, Request};
use crate::step::Step;
use crate::text::Text;
use crate::yaml::Yaml;

/// A kind of manager whose content can be cleared at the start of each iteration.
struct Clearable {
    kind: &'static str,
    /// The name of the content in a `clear` step.
    keyword: &'static str,
    /// The property that clears the content in each iteration.
    each_iteration: &'static str,
    /// The property that leaves the decision to the group's "Same user on each iteration".
    controlled_by_group: &'static str,
}

const CLEARABLES: [Clearable; 2] = [
    Clearable {
        kind: "CookieManager",
        keyword: "cookies",
        each_iteration: "CookieManager.clearEachIteration",
        controlled_by_group: "CookieManager.controlledByThreadGroup",
    },
    Clearable {
        kind: "CacheManager",
        keyword: "cache",
        each_iteration: "clearEachIteration",
        controlled_by_group: "CacheManager.controlledByThread",
    },
];

/// A row in the static host table of a DNS Cache Manager.
struct StaticHost {
    name: String,
    addresses: Yaml,
}

impl<'e> Reader<'_, '_, 'e> {
    /// Makes the test's HTTP client behave as JMeter's does when no element configures it.
    pub(super) fn set_client_defaults(&mut self) {
        let cookies = if self.has_cookie_manager { "per-vu" } else { "false" };
        // `like` selects JMeter's rules for redirects and for values in requests. JMeter's HTTP
        // sampler does not speak HTTP/2.
        let http = [
            ("like", "jmeter"),
            ("version", "\"1.1\""),
            ("cookies", cookies),
            ("compression", "false"),
            ("redirects", "20"),
        ];
        self.test.http.extend(http.map(|(key, value)| (key, Yaml::plain(value))));

        // JMeter waits for a response without a limit.
        self.test.defaults.push(("timeout", Yaml::plain("10m")));
    }

    /// Returns the step that clears cookies, cache, or connections at the start of an iteration.
    /// The samplers of the group must have been translated, so that their managers are known.
    pub(super) fn clear_session_step(&mut self) -> Option<Step> {
        let mut cleared = Vec::new();
        for clearable in &CLEARABLES {
            if self.is_cleared_each_iteration(clearable) {
                cleared.push(Yaml::plain(clearable.keyword));
            }
        }
        if self.group.is_new_user_per_iteration {
            cleared.push(Yaml::plain("connections"));
        }

        if cleared.is_empty() {
            return None;
        }
        Some(Step::Plain { action: "clear", value: Yaml::List(cleared) })
    }

    /// A VU has one cookie jar and one cache, which is cleared if any manager asks for that.
    fn is_cleared_each_iteration(&mut self, clearable: &Clearable) -> bool {
        let mut managers = self.group.managers.clone();
        managers.retain(|manager| manager.kind() == clearable.kind);
        if let Some(second) = managers.get(1) {
            let message = format!("the samplers of a thread group share one {}", clearable.kind);
            self.note_difference(second, &message);
        }

        // Both properties of all managers are read, so that none is reported as untranslated.
        let mut is_cleared = false;
        for manager in managers {
            let own_choice = manager.is_true(clearable.each_iteration);
            let follows_group = manager.is_true(clearable.controlled_by_group);
            is_cleared |=
                if follows_group { self.group.is_new_user_per_iteration } else { own_choice };
        }
        is_cleared
    }

    /// Applies the managers of a scope to a request. Returns a step that must precede the request.
    pub(super) fn apply_managers(
        &mut self,
        request: &mut Request,
        scope: &Scope<'e>,
    ) -> Option<Step> {
        self.apply_cookie_manager(request, scope);
        self.apply_authorization_manager(request, scope);
        self.apply_dns_manager(request, scope);
        self.apply_cache_manager(request, scope)
    }

    /// Returns the manager of a kind that applies, and records that the group uses it. JMeter goes
    /// from the nearest manager outward, and each replaces the one before, so the farthest wins.
    fn effective_manager(&mut self, kind: &'static str, scope: &Scope<'e>) -> Option<&'e Element> {
        let mut managers: Vec<&Element> = scope.nearest_first(kind).collect();
        let farthest = managers.pop()?;
        for replaced in managers {
            replaced.mark_subtree_read();
        }

        if !self.group.managers.iter().any(|known| std::ptr::eq(*known, farthest)) {
            self.group.managers.push(farthest);
        }
        Some(farthest)
    }

    /// Returns the start of a request's URL, as far as it is known before the test runs.
    fn constant_url_prefix(&self, request: &Request) -> String {
        // A request has a fallback origin if its URL starts with a variable that may hold just a
        // path. The prefix then comes from that origin, and lacks the path.
        let url = request.fallback_origin.as_ref().unwrap_or(&request.url);
        url.pieces().iter().map_while(|piece| self.constant_piece(piece)).collect()
    }

    /// Adds the manager's user-defined cookies as a header, or turns cookies off without a manager.
    fn apply_cookie_manager(&mut self, request: &mut Request, scope: &Scope<'e>) {
        let manager = self
            .effective_manager("CookieManager", scope)
            .filter(|manager| manager.text("CookieManager.policy") != "ignoreCookies");
        let Some(manager) = manager else {
            // A manager anywhere in the plan has turned cookies on for the whole test.
            if self.has_cookie_manager {
                request.keys.push(("cookies", Yaml::plain(false)));
            }
            return;
        };

        if request.header("cookie").is_some() {
            let message =
                "a `cookie` header is sent with the cookies of the jar, which replace it in JMeter";
            self.note_difference(manager, message);
        }

        let cookies = self.user_defined_cookies(manager, request);
        if !cookies.is_empty() {
            self.remark(manager, "cookies of the plan are a header, which no response replaces");
            request.headers.push(("cookie".to_owned(), Text::joined(cookies, "; ")));
        }
    }

    /// Returns `name=value` for each cookie of a manager that applies to a request. A host, domain,
    /// or cookie path that is known only at run time is assumed to match.
    fn user_defined_cookies(&mut self, manager: &Element, request: &Request) -> Vec<Text> {
        // The prefix is not a whole URL if the host is known only at run time.
        let url = Url::parse(&self.constant_url_prefix(request)).ok();
        let mut pairs = Vec::new();

        for cookie in manager.list("CookieManager.cookies") {
            let domain = self.constant_property(cookie, "Cookie.domain").unwrap_or_default();
            let path = self.constant_property(cookie, "Cookie.path").unwrap_or_default();
            let value = self.template(cookie.text("Cookie.value"), manager);
            let is_secure = cookie.is_true("Cookie.secure");

            let applies = url.as_ref().is_none_or(|url| {
                url.host_str().is_some_and(|host| host.ends_with(domain.trim_start_matches('.')))
                    && url.path().starts_with(&path)
                    && (!is_secure || url.scheme() == "https")
            });
            if applies && !value.is_empty() {
                pairs.push(Text::from(cookie.name()).and("=").and(value));
            }
        }
        pairs
    }

    /// Gives a request without credentials those of the first entry whose base URL matches.
    fn apply_authorization_manager(&mut self, request: &mut Request, scope: &Scope<'e>) {
        let Some(manager) = self.effective_manager("AuthManager", scope) else { return };
        // Clearing has no effect, because the credentials are the same in each iteration.
        // Marking the settings as read keeps them from being reported as untranslated.
        manager.mark_read("AuthManager.clearEachIteration");
        manager.mark_read("AuthManager.controlledByThreadGroup");

        let url = self.constant_url_prefix(request);
        for entry in manager.list("AuthManager.auth_list") {
            // `template` translates variables and functions, and reports problems for `manager`.
            let base_url = self.template(entry.text("Authorization.url"), manager);
            let user = self.template(entry.text("Authorization.username"), manager);
            let password = self.template(entry.text("Authorization.password"), manager);
            let scheme = match entry.text("Authorization.mechanism") {
                "" | "BASIC" | "BASIC_DIGEST" => Some("basic"),
                "DIGEST" => Some("digest"),
                _ => None,
            };

            // The entry is chosen during the import, so its URL must be known before the test runs.
            let Some((scheme, base_url)) = scheme.zip(self.constant_value(&base_url)) else {
                let message = "credentials for Kerberos, or for a URL that varies, are left out";
                self.note_difference(manager, message);
                continue;
            };
            if url.starts_with(&base_url) && request.header("authorization").is_none() {
                request.auth.get_or_insert(Auth::password(scheme, user, password));
            }
        }
    }

    /// Adds static hosts to the test, which has one table of them for all requests.
    fn apply_dns_manager(&mut self, request: &Request, scope: &Scope<'e>) {
        let static_hosts = match self.effective_manager("DNSCacheManager", scope) {
            Some(manager) => self.read_static_hosts(manager),
            None => Vec::new(),
        };

        // The use of DNS is recorded too, so that a conflict with another scope is reported.
        if let Ok(url) = Url::parse(&self.constant_url_prefix(request))
            && let Some(name) = url.host_str()
            && static_hosts.iter().all(|host| host.name != name)
        {
            self.test.set_host_addresses(&request.place, name.to_owned(), None);
        }
        for host in static_hosts {
            self.test.set_host_addresses(&request.place, host.name, Some(host.addresses));
        }
    }

    fn read_static_hosts(&mut self, manager: &Element) -> Vec<StaticHost> {
        let mut hosts = Vec::new();
        for row in manager.list("DNSCacheManager.hosts") {
            // A value that is not constant becomes empty, and is reported below as invalid.
            let name = self.constant_property(row, "StaticHost.Name").unwrap_or_default();
            let addresses = self.constant_property(row, "StaticHost.Address").unwrap_or_default();

            if let Some(addresses) = parse_addresses(&addresses)
                && url::Host::parse(&name).is_ok()
            {
                hosts.push(StaticHost { name: name.to_lowercase(), addresses });
            } else {
                let message = "a static host that is not an IP address is left out, so its own \
                               name gets the load; set `defaults.net.resolve`";
                self.test.report.note_target(&format!("{name}, {}", manager.place()), message);
            }
        }
        hosts
    }

    fn apply_cache_manager(&mut self, request: &mut Request, scope: &Scope<'e>) -> Option<Step> {
        let Some(manager) = self.effective_manager("CacheManager", scope) else {
            // The test would cache the resources of a page, which JMeter loads each time.
            let clear_cache = Step::Plain { action: "clear", value: Yaml::plain("cache") };
            return request.has_resources.then_some(clear_cache);
        };

        let mode = if manager.is_true("useExpires") { "true" } else { "revalidate" };
        if request.method == "GET" {
            request.keys.push(("cache", Yaml::plain(mode)));
        }
        None
    }
}

/// Parses IP addresses that are separated by commas.
fn parse_addresses(list: &str) -> Option<Yaml> {
    let mut addresses = Vec::new();
    for written in list.split(',') {
        let address: IpAddr = written.trim().parse().ok()?;
        addresses.push(Yaml::literal(&address.to_string()));
    }
    Some(Yaml::List(addresses))
}
