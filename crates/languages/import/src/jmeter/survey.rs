//! Collects facts about the whole plan before any element is translated.
//!
//! An element's translation can depend on elements that come later. For example, a variable is a
//! constant only if nothing sets it, and `id_matchNr` is computed only if something reads it.

use super::controller::reads_last_sample;
use super::extractor::TextExtractor;
use super::function::result_variable;
use super::template::WrittenCall;
use super::tree::Element;
use super::{LAST_SAMPLE_OK, Reader, script};

impl Reader<'_, '_, '_> {
    pub(super) fn survey_plan(&mut self) {
        let elements = self.plan.enabled_subtree();

        // The form of a match list depends on the variables that are read, so these come first.
        for element in &elements {
            self.read_variables.extend(read_variables(element).into_iter().map(str::to_owned));
        }

        for element in elements {
            self.assigned_variables.extend(Effects::of(element).assigned_variables);
            self.has_cookie_manager |= element.kind() == "CookieManager";
            if element.kind() == "WhileController" && reads_last_sample(element) {
                self.read_variables.insert(LAST_SAMPLE_OK.to_owned());
            }
            self.declare_match_lists(element);
        }
    }
}

/// What an element changes while the plan runs.
pub(super) struct Effects<'e> {
    pub(super) assigned_variables: Vec<String>,
    /// The file in which a data set advances, as the plan writes it.
    pub(super) data_file: Option<&'e str>,
}

impl<'e> Effects<'e> {
    pub(super) fn of(element: &'e Element) -> Self {
        let mut names: Vec<&str> = output_names(element).split([',', ';']).collect();
        names.extend(element.list("UserParameters.names").map(Element::own_text));
        names.extend(script::assigned_variables(element));
        names.extend(function_results(element));

        let names = names.into_iter().map(str::trim).filter(|name| !name.is_empty());
        let is_data_set = element.kind().contains("CSVDataSet");
        Self {
            assigned_variables: names.map(str::to_owned).collect(),
            data_file: is_data_set.then(|| element.text("filename")),
        }
    }
}

/// Returns the property in which an element lists the variables that it sets.
fn output_names(element: &Element) -> &str {
    if let Some(extractor) = TextExtractor::of(element) {
        return extractor.text("refname");
    }

    element.text(match element.kind() {
        "CSVDataSet" | "RandomCSVDataSetConfig" | "JDBCSampler" => "variableNames",
        "CounterConfig" => "CounterConfig.name",
        "RandomVariableConfig" => "variableName",
        "ForeachController" => "ForeachController.returnVal",
        // This is empty for anything but a JSON Extractor.
        _ => "JSONPostProcessor.referenceNames",
    })
}

/// Returns the variables in which function calls store results, such as `n` in `__Random(1,9,n)`.
fn function_results(element: &Element) -> Vec<&str> {
    let mut names = Vec::new();
    for property in element.leaf_properties() {
        for (start, _) in property.text.match_indices("${__") {
            if let Some(call) = WrittenCall::parse(&property.text[start..]) {
                names.extend(result_variable(call.name, &call.arguments));
            }
        }
    }
    names
}

/// Returns the variables that an element reads: with `${name}`, with `vars.get("name")`, or through
/// its setting "Apply to". The search is textual, so it also finds function calls.
fn read_variables(element: &Element) -> Vec<&str> {
    let mut names = Vec::new();
    for property in element.leaf_properties() {
        for opening in ["${", "vars.get("] {
            for rest in property.text.split(opening).skip(1) {
                names.extend(rest.trim_start_matches(['"', '\'']).split(['}', '"', '\'']).next());
            }
        }
        if property.name == "Scope.variable" {
            names.push(property.text);
        }
    }
    names
}
