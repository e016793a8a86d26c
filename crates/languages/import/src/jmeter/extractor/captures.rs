//! Builds the captures that set the variable of an extractor.
//!
//! One capture is enough for the first or a random match in the response. Anything else takes a
//! chain of captures, each of which can read the earlier ones: first a list of all matches, then
//! the chosen match, then the value. The names of temporary variables end with a line break, which
//! keeps them apart from the plan's own.

use hyperscale_expr::JsonPath;
use hyperscale_plan::CaptureFrom;

use crate::capture::{Capture, Otherwise, Source, UnsupportedPattern};
use crate::expression::{string_literal, variable};
use crate::jmeter::Reader;
use crate::jmeter::match_list::{MatchTemplate, list_variable};
use crate::text::Text;

/// The highest group for which a variable such as `name_g1` is set.
const GROUP_MAX: usize = 9;

/// The variable that an extractor sets.
pub(super) struct Output {
    pub(super) name: String,
    pub(super) number: MatchNumber,
    /// The value if nothing matches. Without a default, the variable keeps its value.
    pub(super) default: Option<Text>,
}

/// Which match an extractor takes.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum MatchNumber {
    All,
    Random,
    /// The match at an index from 0.
    Index(i64),
}

impl MatchNumber {
    pub(super) const FIRST: Self = Self::Index(0);

    /// Converts JMeter's "Match No.".
    pub(super) const fn new(number: i64) -> Self {
        match number {
            ..0 => Self::All,
            0 => Self::Random,
            _ => Self::Index(number - 1),
        }
    }
}

/// How an extractor finds its matches.
pub(super) struct Search {
    /// A pattern for the response, or an expression for the list of matches.
    source: Source,
    /// Set if each match is a list of groups, from which this template builds the value.
    template: Option<MatchTemplate>,
}

impl Search {
    pub(super) fn in_response(pattern: CaptureFrom) -> Result<Self, UnsupportedPattern> {
        let validated = Capture::new("", pattern)?;
        Ok(Self { source: validated.from, template: None })
    }

    pub(super) const fn in_list(list: String) -> Self {
        Self { source: Source::Value(list), template: None }
    }

    /// Searches the value of `subject` with a regular expression and a template such as `$1$`.
    pub(super) fn with_groups(subject: &str, pattern: &Text, template: &str) -> Self {
        Self {
            source: Source::Value(format!("{subject}.groups({})", pattern.string_expression())),
            template: Some(MatchTemplate::of_groups(template)),
        }
    }

    const fn is_in_response(&self) -> bool {
        matches!(self.source, Source::Response(_))
    }

    const fn is_json(&self) -> bool {
        matches!(self.source, Source::Response(CaptureFrom::Json(_)))
    }

    /// Whether this is a JSONPath that cannot find more than one value.
    fn is_singular(&self) -> bool {
        let Source::Response(CaptureFrom::Json(path)) = &self.source else { return false };
        JsonPath::new(path).is_ok_and(|path| path.is_singular())
    }

    fn capture(&self, name: &str, index: Option<&'static str>, otherwise: Otherwise) -> Capture {
        Capture { name: name.to_owned(), from: self.source.clone(), index, otherwise }
    }
}

impl Reader<'_, '_, '_> {
    /// Adds the captures that set a variable from the matches of a search.
    pub(super) fn add_captures(
        &mut self,
        search: &Search,
        output: &Output,
        captures: &mut Vec<Capture>,
    ) {
        // `otherwise` says what the variable gets without a match. `add_to` appends a capture, and
        // redirects any earlier capture of the same variable to a temporary one.
        let name = &output.name;
        let otherwise = prepare_default(output, captures);
        let match_list = self.capture_match_list(search, output, captures);

        let is_random = output.number == MatchNumber::Random;
        if search.is_in_response() && (is_random || output.number == MatchNumber::FIRST) {
            // A capture without an index takes the first match.
            let index = (is_random && !search.is_singular()).then_some("random");
            search.capture(name, index, otherwise).add_to(captures);
            return;
        }

        let list = match_list
            .unwrap_or_else(|| self.capture_all(search, &format!("{name} matches\n"), captures));
        // The index needs no bounds check: if a capture's expression fails, `otherwise` applies.
        let chosen = match output.number {
            MatchNumber::All => {
                self.capture_default(search, name, &list, otherwise, captures);
                return;
            }
            MatchNumber::Random => format!("pick({list})"),
            MatchNumber::Index(index) if search.is_json() => json_match(&list, index, output),
            MatchNumber::Index(index) => format!("{list}[{index}]"),
        };

        match &search.template {
            Some(template) => self.capture_from_groups(name, chosen, template, otherwise, captures),
            None => Capture::value(name, chosen, otherwise).add_to(captures),
        }
    }

    /// Captures the list from which later steps compute `name_1`, `name_matchNr`, and so on, if
    /// this extractor sets such variables. Returns an expression for the list.
    fn capture_match_list(
        &mut self,
        search: &Search,
        output: &Output,
        captures: &mut Vec<Capture>,
    ) -> Option<String> {
        let sets_list = match output.number {
            MatchNumber::All => true,
            // Only a JSON Extractor sets `name_matchNr` when it takes a particular match.
            MatchNumber::Index(_) => search.is_json(),
            MatchNumber::Random => false,
        };
        if !sets_list || !self.match_lists.contains_key(&output.name) {
            return None;
        }

        let list_name = list_variable(&output.name);
        let list = self.capture_all(search, &list_name, captures);
        if search.is_json() && self.reads_derived_variable(&output.name, "matchNr") {
            // JMeter sets no count if the size of the body is 0.
            let unless_empty = format!("size == 0 ? null : {list}");
            Capture::value(&list_name, unless_empty, Otherwise::EmptyList).add_to(captures);
        }
        Some(list)
    }

    /// Captures all matches into a variable, and returns an expression for it.
    fn capture_all(&mut self, search: &Search, name: &str, captures: &mut Vec<Capture>) -> String {
        self.set_initial_value(name, "null");
        let index = search.is_in_response().then_some("all");
        search.capture(name, index, Otherwise::EmptyList).add_to(captures);
        variable(name)
    }

    /// When an extractor takes all matches, JMeter sets the variable itself to the default. A JSON
    /// Extractor does so only if nothing matches.
    fn capture_default(
        &self,
        search: &Search,
        name: &str,
        list: &str,
        otherwise: Otherwise,
        captures: &mut Vec<Capture>,
    ) {
        let Otherwise::Text(default) = &otherwise else { return };
        if !self.read_variables.contains(name) {
            return;
        }

        let mut value = string_literal(default);
        if search.is_json() {
            value = format!("size({list}) > 0 ? {} : {value}", variable(name));
        }
        Capture::value(name, value, otherwise).add_to(captures);
    }

    /// Sets a variable from the `chosen` match, which is a list of groups. Also sets those of the
    /// variables `name_g0`, `name_g1`, and so on that the plan reads.
    fn capture_from_groups(
        &self,
        name: &str,
        chosen: String,
        template: &MatchTemplate,
        otherwise: Otherwise,
        captures: &mut Vec<Capture>,
    ) {
        // The match is stored, so that all groups come from the same random choice.
        let stored = format!("{name} match\n");
        Capture::value(&stored, chosen, Otherwise::Null).add_to(captures);
        // Without a match, reading a group of `null` fails, so the captures below use defaults.
        let groups = variable(&stored);

        // `chosen`, `groups`, and `value` are expressions, which the test evaluates. The template
        // is JMeter's, such as `$1$-$2$`.
        let mut value = template.apply(&groups);
        if !template.uses_match() {
            // Even a template of fixed text applies only if there is a match.
            value = format!("{groups}[0] == null ? null : {value}");
        }
        Capture::value(name, value, otherwise).add_to(captures);

        for group in 0..=GROUP_MAX {
            let group_name = format!("{name}_g{group}");
            if self.read_variables.contains(&group_name) {
                // Without a match, the value is the literal `${name_g1}`, for example, which is
                // what JMeter sends for an unset variable.
                let unset = Otherwise::Text(self.test.unset_variable_text(&group_name));
                Capture::value(&group_name, format!("{groups}[{group}]"), unset).add_to(captures);
            }
        }
    }
}

/// Returns what a capture does if nothing matches. A capture's default must be literal, so a
/// default with variables is assigned first, and is then kept.
fn prepare_default(output: &Output, captures: &mut Vec<Capture>) -> Otherwise {
    let Some(default) = &output.default else { return Otherwise::Keep };
    if let Some(literal) = default.as_literal() {
        return Otherwise::Text(literal.to_owned());
    }

    Capture::value(&output.name, default.expression(), Otherwise::Keep).add_to(captures);
    Otherwise::Keep
}

/// Returns an expression for one match of a JSONPath.
fn json_match(list: &str, index: i64, output: &Output) -> String {
    // If a path finds a single value, JMeter takes that value whichever number is asked for.
    let chosen = format!("{list}[size({list}) == 1 ? 0 : {index}]");

    let default = output.default.as_ref().and_then(Text::as_literal);
    match default.and_then(MatchTemplate::default_for_null) {
        Some(template) => template.apply(&chosen),
        None => chosen,
    }
}
