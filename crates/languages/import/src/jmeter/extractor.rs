//! Post-processors that take values from a response, and the variables that JMeter derives from
//! them, such as `id_matchNr`.

use hyperscale_plan::CaptureFrom;

use super::Reader;
use super::pattern::{is_definite, json_path, regex};
use super::tree::Element;
use crate::capture::{Capture, Otherwise, Source};
use crate::expression::{optional_variable, string_literal, stringified, variable};
use crate::request::Request;
use crate::text::{Piece, Text};

/// Stands for a match with its groups in a template.
const MATCH: &str = "\u{3}";

/// The settings of an extractor for one variable.
struct Wanted {
    name: String,
    /// From 1; 0 takes any match, and a negative number all.
    number: i64,
    /// Without one, the variable keeps its value.
    default: Option<Text>,
}

/// The variable that holds all matches.
fn list_name(name: &str) -> String {
    format!("{name} all\n")
}

/// The start of the names of an extractor's properties.
pub(super) fn prefix(kind: &str) -> Option<&'static str> {
    const KINDS: [&str; 4] =
        ["RegexExtractor", "BoundaryExtractor", "HtmlExtractor", "XPathExtractor"];
    KINDS
        .into_iter()
        .find(|it| *it == kind)
        .or((kind == "XPath2Extractor").then_some("XPathExtractor2"))
}

/// jsoup joins the words of a text with single spaces.
fn single_spaced(text: &str) -> String {
    format!(r#"{text}.replace_matches("[ \\t\\r\\n]+", " ")"#)
}

/// JSON's `null` counts as the default. Without one it is empty anyway.
fn or_default(value: &str, default: &str) -> Option<String> {
    (!default.is_empty() && !default.contains("${"))
        .then(|| format!("({value} == null ? {} : {value})", string_literal(default)))
}

/// The value of a template such as `$1$-$2$` for a [`MATCH`].
fn templated(template: &str) -> String {
    let (mut text, mut rest) = (Text::default(), template);
    while let Some((before, after)) = rest.split_once('$') {
        text.push_str(before);
        rest = match after.split_once('$').filter(|it| crate::names::is_number(it.0)) {
            Some((group, after)) => {
                text.push(Piece::Placeholder(format!("{MATCH}[{group}]")));
                after
            }
            None => {
                text.push_str("$");
                after
            }
        };
    }
    text.and(rest).expression()
}

impl Reader<'_, '_, '_> {
    fn is_derived(&self, name: &str, sign: &str) -> bool {
        let start = format!("{name}_");
        let later = self.mentioned.range(start.clone()..).map_while(|it| it.strip_prefix(&start));
        { later }.any(|rest| rest.contains(sign))
    }

    /// Whether the matches of a regular expression are kept with all their groups.
    fn needs_groups(&self, element: &Element, name: &str) -> bool {
        let text = |key: &str| element.text(&format!("RegexExtractor.{key}"));
        text("template") != "$1$"
            || text("regex").contains("${")
            || !["", "false"].contains(&text("useHeaders"))
            || element.text("Sample.scope") == "variable"
            || self.is_derived(name, "g")
    }

    /// Notes the variables for which an element extracts a list.
    pub(super) fn find_lists(&mut self, element: &Element) {
        if let Some(prefix) = prefix(element.kind()) {
            let text = |key: &str| element.text(&format!("{prefix}.{key}")).trim();
            let is_all = match prefix.starts_with("XPath") {
                true => ["", "-1"].contains(&text("matchNumber")),
                false => text("match_number").starts_with('-'),
            };
            let name = text("refname");
            let template = (prefix == "RegexExtractor" && self.needs_groups(element, name))
                .then(|| templated(text("template")));
            let is_text = prefix == "HtmlExtractor" && text("attribute").is_empty();
            let template = template.or(is_text.then(|| single_spaced(MATCH)));
            if is_all
                && self
                    .lists
                    .insert(name.to_owned(), template.clone())
                    .is_some_and(|it| it != template)
            {
                self.note(element, "two extractors set one list, with different templates");
            }
        }
        if element.kind() == "JDBCSampler" {
            self.lists.extend(
                element.text("variableNames").split(',').map(|it| (it.trim().to_owned(), None)),
            );
        }
        let numbers =
            element.text("JSONPostProcessor.match_numbers").split(';').chain(std::iter::repeat(""));
        let defaults =
            element.text("JSONPostProcessor.defaultValues").split(';').chain(std::iter::repeat(""));
        let names = element.text("JSONPostProcessor.referenceNames").split(';');
        for ((name, number), default) in names.zip(numbers).zip(defaults) {
            if number.trim().starts_with('-') || self.is_derived(name.trim(), "matchNr") {
                self.lists.entry(name.trim().to_owned()).or_insert(or_default(MATCH, default));
            }
        }
    }

    /// The variable into which all values of a name are captured.
    pub(super) fn whole_list(&mut self, name: &str) -> String {
        self.test.initial_expressions.insert(list_name(name), "null".to_owned());
        list_name(name)
    }

    /// All matches for a variable, if an extractor takes them.
    pub(super) fn list(&self, name: &str) -> Option<String> {
        let list = self.lists.get(name).map(|_| variable(&list_name(name)))?;
        Some(if self.group.certain.contains(name) {
            list
        } else {
            format!("({list} == null ? [] : {list})")
        })
    }

    /// The value of an element of such a list.
    pub(super) fn element_of(&self, name: &str, item: &str) -> String {
        self.lists
            .get(name)
            .cloned()
            .flatten()
            .map_or_else(|| item.to_owned(), |it| it.replace(MATCH, item))
    }

    /// The expression for a variable of the plan.
    pub(super) fn variable(&self, name: &str) -> String {
        let derived = || {
            let (start, group) = name
                .rsplit_once("_g")
                .filter(|it| crate::names::is_number(it.1))
                .unwrap_or((name, ""));
            let (of, part) = start.rsplit_once('_').filter(|it| self.lists.contains_key(it.0))?;
            let (list, none) =
                (variable(&list_name(of)), string_literal(&self.test.unset_variable_text(name)));
            let value = match part {
                "matchNr" | "#" => format!("size({list})"),
                "ALL" => format!("{list}.join(\",\")"),
                _ => {
                    let at = part.parse::<u32>().ok()?.checked_sub(1)?;
                    let item = format!("{list}[{at}]");
                    let value = if group.is_empty() {
                        self.element_of(of, &item)
                    } else {
                        format!("{item}[{group}]")
                    };
                    return Some(format!("(size({list}) > {at} ? {value} : {none})"));
                }
            };
            Some(if self.group.certain.contains(of) && part != "matchNr" {
                value
            } else {
                format!("({list} == null ? {none} : {value})")
            })
        };
        match name.strip_prefix("__jm__").and_then(|it| it.strip_suffix("__idx")) {
            Some(looping) if looping == self.group.name => "vu.iteration".to_owned(),
            _ => derived().unwrap_or_else(|| variable(name)),
        }
    }

    /// `__V`: the variable whose name is computed, as in `id_${n}`.
    pub(super) fn indirect(&mut self, name: &Text) -> Option<String> {
        if let Some(name) = self.value_of(name) {
            return Some(self.variable(&name));
        }
        let [Piece::Literal(start), Piece::Placeholder(number)] = name.pieces() else {
            return None;
        };
        let of = start.strip_suffix('_')?;
        let (list, at) = (self.list(of)?, format!("at\n{}", self.before.len()));
        self.before.push(crate::step::Step::Set {
            variable: at.clone(),
            value: self.whole(&Text::placeholder(number.clone())),
        });
        let at = variable(&at);
        let value = self.element_of(of, &format!("{list}[{at} - 1]"));
        Some(format!(
            "({at} in 1..size({list}) ? {value} : {} + string({at}))",
            string_literal(start)
        ))
    }

    /// The text that an extractor or an assertion reads if its scope is a variable. Lists what it
    /// would also read of redirects and resources.
    pub(super) fn scoped(
        &mut self,
        element: &Element,
        property: &str,
        request: &Request,
    ) -> Result<Option<String>, String> {
        let name = self.constant(element, "Scope.variable")?;
        match element.text(property) {
            "variable" if self.variable(&name) == variable(&name) => {
                Ok(Some(stringified(&optional_variable(&name))))
            }
            "variable" => Ok(Some(stringified(&self.variable(&name)))),
            "children" => {
                Err("an element that reads only sub-samples is not translated".to_owned())
            }
            "all"
                if !request.place.is_empty()
                    && (request.redirects != Some(0) || request.has_resources) =>
            {
                self.note(
                    element,
                    "only the last response is read, not those of redirects and resources",
                );
                Ok(None)
            }
            _ => Ok(None),
        }
    }

    /// Adds the captures for a variable, given one of all its matches. With a template, each match
    /// is a list of groups.
    fn add(
        &mut self,
        wanted: &Wanted,
        all: Capture,
        template: Option<&str>,
        captures: &mut Vec<Capture>,
    ) {
        let Wanted { name, number, default } = wanted;
        let otherwise = match default.as_ref().map(Text::as_literal) {
            Some(Some(text)) => Otherwise::Text(text.to_owned()),
            Some(None) => {
                let value = default.as_ref().map(Text::expression).unwrap_or_default();
                Capture::value(name, value, Otherwise::Keep).add_to(captures);
                Otherwise::Keep
            }
            None => Otherwise::Keep,
        };
        let is_of_response = matches!(all.from, Source::Response(_));
        let is_json = matches!(all.from, Source::Response(CaptureFrom::Json(_)));
        let is_listed = self.lists.contains_key(name) && (*number < 0 || (is_json && *number > 0));
        let own = if is_listed { list_name(name) } else { format!("{name} matches\n") };
        let is_direct = is_of_response && (0..=1).contains(number);
        if is_listed || !is_direct {
            self.test.initial_expressions.insert(own.clone(), "null".to_owned());
            let index = is_of_response.then_some("all");
            Capture { name: own.clone(), index, otherwise: Otherwise::EmptyList, ..all.clone() }
                .add_to(captures);
        }
        let list = variable(&own);
        if is_listed && is_json && self.is_derived(name, "matchNr") {
            // An empty body leaves no count.
            let all =
                Capture::value(&own, format!("size == 0 ? null : {list}"), Otherwise::EmptyList);
            all.add_to(captures);
        }
        let mut value =
            |name: &str, expr, otherwise| Capture::value(name, expr, otherwise).add_to(captures);
        let chosen = match number {
            _ if is_direct => {
                let is_one =
                    matches!(&all.from, Source::Response(CaptureFrom::Json(it)) if is_definite(it));
                let index = (*number == 0 && !is_one).then_some("random");
                return Capture { name: name.clone(), index, otherwise, ..all }.add_to(captures);
            }
            ..0 => {
                let Otherwise::Text(text) = &otherwise else { return };
                let unless = if is_json {
                    format!("size({list}) > 0 ? {} : ", variable(name))
                } else {
                    String::new()
                };
                if self.mentioned.contains(name) {
                    value(name, format!("{unless}{}", string_literal(text)), otherwise.clone());
                }
                return;
            }
            0 => format!("pick({list})"),
            // JMeter takes the only value of a path, whichever is asked for.
            _ if is_json => {
                let chosen = format!("{list}[size({list}) == 1 ? 0 : {}]", number - 1);
                default
                    .as_ref()
                    .and_then(|it| or_default(&chosen, it.as_literal()?))
                    .unwrap_or(chosen)
            }
            _ => format!("{list}[{}]", number - 1),
        };
        let Some(template) = template else { return value(name, chosen, otherwise) };
        let found = format!("{name} match\n");
        value(&found, chosen, Otherwise::Null);
        let found = variable(&found);
        let text = template.replace(MATCH, &found);
        value(
            name,
            if template.contains(MATCH) {
                text
            } else {
                format!("{found}[0] == null ? null : {text}")
            },
            otherwise,
        );
        for (group, own) in (0..10)
            .map(|it| (it, format!("{name}_g{it}")))
            .filter(|it| self.mentioned.contains(&it.1))
        {
            value(
                &own,
                format!("{found}[{group}]"),
                Otherwise::Text(self.test.unset_variable_text(&own)),
            );
        }
    }

    fn json_extractor(&mut self, element: &Element, request: &mut Request) -> Result<(), String> {
        if self.scoped(element, "Sample.scope", request)?.is_some() {
            return Err("a JSON Extractor that reads a variable is not translated".to_owned());
        }
        let parts = |key: &str| {
            element.text(&format!("JSONPostProcessor.{key}")).split(';').collect::<Vec<_>>()
        };
        let [names, paths, numbers, defaults] =
            ["referenceNames", "jsonPathExprs", "match_numbers", "defaultValues"].map(parts);
        element.text("JSONPostProcessor.compute_concat");
        if defaults.len() != names.len() {
            self.note(
                element,
                "JMeter extracts nothing unless each variable has a default; the test does",
            );
        }
        for (at, (name, path)) in names.into_iter().zip(paths).enumerate() {
            let (path, number) =
                (self.text(path, element), self.text(numbers.get(at).unwrap_or(&""), element));
            let path =
                json_path(&self.value_of(&path).ok_or("a path with variables is not translated")?)?;
            let number = self.whole(&number).parse().map_err(|_kind| "its match number varies")?;
            let default = Some(self.text(defaults.get(at).unwrap_or(&""), element));
            let wanted = Wanted { name: name.trim().to_owned(), number, default };
            self.add(
                &wanted,
                Capture::new("", CaptureFrom::Json(path))?,
                None,
                &mut request.captures,
            );
        }
        Ok(())
    }

    /// The text that a Regular Expression or Boundary Extractor searches.
    fn searched(element: &Element, prefix: &str) -> Result<&'static str, String> {
        Ok(match element.text(&format!("{prefix}.useHeaders")) {
            "" | "false" => "body",
            "true" => "headers()",
            "URL" => "url",
            "code" => "string(status)",
            "unescaped" => "html_decode(body)",
            other => return Err(format!("an extractor of `{other}` is not translated")),
        })
    }

    fn text_extractor(
        &mut self,
        element: &Element,
        prefix: &str,
        request: &mut Request,
    ) -> Result<(), String> {
        let key = |key: &str| format!("{prefix}.{key}");
        let name = self.constant(element, &key("refname"))?.trim().to_owned();
        let number = match prefix.starts_with("XPath") {
            true if element.text(&key("matchNumber")).is_empty() => -1,
            true => self.number(element, &key("matchNumber"))?,
            false => self.number(element, &key("match_number"))?,
        };
        let has_empty_default =
            element.is(&key("default_empty_value")) || prefix.starts_with("XPath");
        let default = Some(self.property(element, &key("default")))
            .filter(|it| has_empty_default || !it.is_empty());
        let wanted = Wanted { name, number, default };
        let of_variable = self.scoped(element, "Sample.scope", request)?;
        let (pattern, template) = match prefix {
            "RegexExtractor" => {
                let template = templated(&self.constant(element, &key("template"))?);
                (regex(&self.property(element, &key("regex")))?, template)
            }
            "BoundaryExtractor" => {
                let [left, right] =
                    ["lboundary", "rboundary"].map(|it| self.constant(element, &key(it)));
                let [left, right] = [left?, right?].map(|it| regex::escape(&it));
                let (left, right) = (
                    if left.is_empty() { "^" } else { &left },
                    if right.is_empty() { "$" } else { &right },
                );
                (format!("(?s){left}(.*?){right}").as_str().into(), templated("$1$"))
            }
            _ if of_variable.is_some() => {
                return Err(
                    "an extractor of HTML or XML in a variable is not translated".to_owned()
                );
            }
            _ => return self.markup_extractor(element, prefix, &wanted, request),
        };
        let searched = Self::searched(element, prefix)?;
        if searched == "url" {
            self.test.report.remark(
                &element.place(),
                "without a response, an extractor of the URL gives its default",
            );
        }
        let searched = of_variable.as_deref().unwrap_or(searched);
        let has_groups = match prefix {
            "RegexExtractor" => self.needs_groups(element, &wanted.name),
            _ => searched != "body",
        };
        if let Some(pattern) = pattern.as_literal().filter(|_| !has_groups) {
            self.add(
                &wanted,
                Capture::new("", CaptureFrom::Regex(pattern.to_owned()))?,
                None,
                &mut request.captures,
            );
        } else if prefix == "BoundaryExtractor" && number < 0 {
            return Err(
                "a Boundary Extractor of all matches outside the body is not translated".to_owned()
            );
        } else {
            let all = Capture::value(
                "",
                format!("{searched}.groups({})", pattern.string_expression()),
                Otherwise::Fail,
            );
            self.add(&wanted, all, Some(&template), &mut request.captures);
        }
        Ok(())
    }

    fn markup_extractor(
        &mut self,
        element: &Element,
        prefix: &str,
        wanted: &Wanted,
        request: &mut Request,
    ) -> Result<(), String> {
        let mut constant = |key: &str| self.constant(element, &format!("{prefix}.{key}"));
        let (name, attribute) = (&wanted.name, constant("attribute")?);
        let from = match prefix {
            "HtmlExtractor" if attribute.is_empty() => CaptureFrom::Css(constant("expr")?),
            "HtmlExtractor" => {
                CaptureFrom::Css(format!("{}::attr({attribute})", constant("expr")?))
            }
            _ => {
                // The test chooses its parser by the response.
                constant("tolerant")?;
                CaptureFrom::Xpath(constant("xpathQuery")?)
            }
        };
        let all = Capture::new("", from)?;
        if prefix != "HtmlExtractor" && wanted.number < 0 {
            // Besides the list, it sets the first match.
            let first = Wanted { name: name.clone(), number: 1, default: wanted.default.clone() };
            self.add(
                &Wanted { name: name.clone(), number: -1, default: None },
                all.clone(),
                None,
                &mut request.captures,
            );
            self.add(&first, all, None, &mut request.captures);
        } else if prefix == "HtmlExtractor" && attribute.is_empty() && wanted.number >= 0 {
            let raw = format!("{name} text\n");
            let default = Some(Text::default());
            self.add(
                &Wanted { name: raw.clone(), number: wanted.number, default },
                all,
                None,
                &mut request.captures,
            );
            request.captures.last_mut().into_iter().for_each(|it| it.otherwise = Otherwise::Null);
            let joined = format!("[{}]", single_spaced(&variable(&raw)));
            let first = Wanted { name: name.clone(), number: 1, default: wanted.default.clone() };
            self.add(
                &first,
                Capture::value("", joined, Otherwise::Fail),
                None,
                &mut request.captures,
            );
        } else {
            self.add(wanted, all, None, &mut request.captures);
        }
        Ok(())
    }

    /// Adds the captures of an extractor to a request; `None` for any other element.
    pub(super) fn extractor(
        &mut self,
        element: &Element,
        request: &mut Request,
    ) -> Option<Result<(), String>> {
        match element.kind() {
            "JSONPostProcessor" => Some(self.json_extractor(element, request)),
            kind => Some(self.text_extractor(element, prefix(kind)?, request)),
        }
    }

    /// Notes the lists that a request extracts in each iteration.
    pub(super) fn note_certain(&mut self, request: &Request) {
        let names = request.captures.iter().filter_map(|it| it.name.strip_suffix(&list_name("")));
        self.group.certain.extend(names.map(str::to_owned));
    }
}
