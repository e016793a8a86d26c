//! Elements that give variables a new value at the start of each pass: data sets and counters.

use hyperscale_charset::{Encoding, decode_as, decode_or_guess};
use hyperscale_data_files::split_leniently;

use super::tree::Element;
use super::{Reader, Scope};
use crate::expression::{string_literal, variable};
use crate::model::UNKNOWN_VALUE;
use crate::names::{UsedNames, identifier};
use crate::step::Step;
use crate::yaml::Yaml;

fn csv_line(cells: &[String]) -> String {
    let cells = cells.iter().map(|cell| match cell.contains([',', '"', '\n']) || cell.is_empty() {
        true => format!("\"{}\"", cell.replace('"', "\"\"")),
        false => cell.clone(),
    });
    cells.collect::<Vec<_>>().join(",") + "\n"
}

/// A number that is not negative, in a pattern of Java such as `user_000`.
fn formatted(number: &str, pattern: &str) -> Result<String, String> {
    let start = pattern.find(['0', '#']).unwrap_or(pattern.len());
    let (before, rest) = pattern.split_at(start);
    let after = rest.trim_start_matches(['0', '#']);
    if pattern.contains(['\'', '%', ';', '.', ',', '¤']) || after.contains(['0', '#']) {
        return Err(format!("the format `{pattern}` is not translated"));
    }
    let (zeros, text) = (rest.matches('0').collect::<String>(), format!("string({number})"));
    let digits = format!("\"{zeros}\".slice(min(size({text}), {0}), {0}) + {text}", zeros.len());
    let parts = [
        string_literal(before),
        if zeros.len() > 1 { digits } else { text },
        string_literal(after),
    ];
    Ok(parts.into_iter().filter(|it| it != "\"\"").collect::<Vec<_>>().join(" + "))
}

impl<'e> Reader<'_, '_, 'e> {
    /// Advances a count from 0, and returns its variable. The address of `key` identifies it.
    pub(super) fn position(
        &mut self,
        key: &str,
        name: &str,
        is_shared: bool,
        element: &Element,
    ) -> String {
        let own = self.state(key, name, "-1");
        if is_shared && self.positions.contains_key(&own) {
            self.note(element, "each thread group counts for itself");
        }
        self.group.draws.insert(own.clone(), None);
        self.next_of(&own, is_shared)
    }

    fn next_of(&mut self, own: &str, is_shared: bool) -> String {
        self.test.initial_expressions.insert(own.to_owned(), "-1".to_owned());
        let next = match is_shared && self.group.threads > 1 {
            true => format!(
                "sequence({})",
                string_literal(&own.replace('\n', " ").replace(" shareMode.", " of "))
            ),
            false => format!("{} + 1", variable(own)),
        };
        self.before.push(Step::Set { variable: own.to_owned(), value: next });
        variable(own)
    }

    /// Notes that each pass advances a position that all threads share, and returns where earlier
    /// thread groups have left it.
    fn offset(&mut self, own: &str, scope: &Scope<'_>, element: &Element) -> u64 {
        let draws = self.group.draws.entry(own.to_owned()).or_insert(Some(0));
        *draws = draws.filter(|_| !scope.is_irregular).map(|it| it + 1);
        self.positions.get(own).copied().unwrap_or(Some(0)).unwrap_or_else(|| {
            self.note(
                element,
                "a thread group starts at the first row or number, not where others are",
            );
            0
        })
    }

    /// The rows of a data set as JMeter reads them, and the names of its variables.
    fn rows(
        &mut self,
        element: &Element,
        file: &str,
    ) -> Result<(Vec<Vec<String>>, Vec<String>), String> {
        let delimiter = match &*self.constant(element, "delimiter")? {
            "" => ",".to_owned(),
            "\\t" => "\t".to_owned(),
            other => other.to_owned(),
        };
        let names = self.constant(element, "variableNames")?;
        let mut names: Vec<String> =
            names.split(',').filter(|it| !it.is_empty()).map(str::to_owned).collect();
        let (label, has_quotes) =
            (self.constant(element, "fileEncoding")?, element.is("quotedData"));
        let skips = element.is("ignoreFirstLine") || names.is_empty();
        let Some(bytes) = (self.test.options.read_file)(file) else {
            let why = format!(
                "the data file `{file}` is not beside the plan, which does not name its columns"
            );
            self.note(
                element,
                "a data file is not beside the plan; fill in its stand-in, below the header row",
            );
            return (!names.is_empty())
                .then(|| (vec![vec![UNKNOWN_VALUE.to_owned(); names.len()]], names))
                .ok_or(why);
        };
        let decoded = Encoding::named(&label)
            .map_or_else(|| decode_or_guess(&bytes), |it| decode_as(&bytes, it));
        let text =
            decoded.map_err(|error| format!("cannot read `{file}`: {error}"))?.with_line_feeds();
        let first = delimiter.chars().next().unwrap_or(',');
        let quoted_rows = |text: &str| {
            split_leniently(text, first).map_err(|error| format!("cannot read `{file}`: {error}"))
        };
        let split = |line: &str| line.split(&delimiter).map(str::to_owned).collect();
        let mut rows =
            if has_quotes { quoted_rows(&text)? } else { text.lines().map(split).collect() };
        if names.is_empty() {
            names = quoted_rows(text.lines().next().unwrap_or_default())?.concat();
        }
        rows.drain(..usize::from(skips && !rows.is_empty()));
        let count = rows.len();
        rows.retain(|row| row.iter().any(|cell| !cell.is_empty()));
        if rows.len() < count {
            self.note(
                element,
                "empty lines of a data file are skipped; JMeter takes them for its end",
            );
        }
        if rows.iter().any(|row| row.len() < names.len()) {
            self.note(element, "a column that a row lacks is empty; in JMeter, its variable stays");
        }
        (!rows.is_empty()).then_some((rows, names)).ok_or(format!("`{file}` has no rows"))
    }

    /// The data source for some rows, and its fields. Its file is an ordinary CSV with a header row.
    fn source(
        &mut self,
        (file, pick): (&str, &str),
        mut rows: Vec<Vec<String>>,
        names: &[String],
    ) -> (String, Vec<String>) {
        let width = rows.iter().map(Vec::len).max().unwrap_or(0).max(names.len());
        rows.iter_mut().for_each(|row| row.resize(width, String::new()));
        let lines: String = rows.iter().map(|row| csv_line(row)).collect();
        let key = format!("{file}\n{pick}\n{lines}");
        if let Some(known) = self.files.get(&key) {
            return known.clone();
        }
        let mut taken = UsedNames::default();
        let field =
            |at| taken.unique(&identifier(names.get(at).map_or("column", String::as_str)), '_');
        let fields: Vec<String> = (0..width).map(field).collect();
        let stem = file.rsplit(['/', '\\']).next().and_then(|it| it.split('.').next());
        let name = self.test.names.unique(&identifier(stem.unwrap_or("rows")), '_');
        let path = self.test.add_file(file, (csv_line(&fields) + &lines).into_bytes());
        let keys = [
            ("csv", Yaml::path(&path)),
            ("delimiter", Yaml::literal(",")),
            ("skip", Yaml::plain(0)),
        ];
        let pick = (!pick.is_empty()).then(|| ("pick", Yaml::plain(pick)));
        self.test.data.push((name.clone(), Yaml::map(keys.into_iter().chain(pick))));
        self.files.entry(key).or_insert((name, fields)).clone()
    }

    fn data_set(&mut self, element: &Element, scope: &Scope<'_>) -> Result<(), String> {
        let file = self.constant(element, "filename")?.trim().to_owned();
        let (rows, names) = self.rows(element, &file)?;
        let names: Vec<String> = names.iter().map(|it| it.trim().to_owned()).collect();
        self.assigned.extend(names.iter().cloned());
        let is_plug_in = element.kind() != "CSVDataSet";
        let is_random = element.is("randomOrder");
        let recycles =
            element.text(if is_plug_in { "rewindOnTheEndOfList" } else { "recycle" }) != "false";
        let stops = (element.is("stopThread") || is_plug_in) && !recycles;
        let mode = if element.is("independentListPerThread") {
            "shareMode.thread"
        } else {
            element.text("shareMode")
        };
        let (is_of_thread, is_of_group) = (mode == "shareMode.thread", mode == "shareMode.group");
        let stem = file.rsplit(['/', '\\']).next().unwrap_or_default();
        let mode = if mode.is_empty() { "shareMode.all" } else { mode };
        let own = format!("{stem} row\n{file} {mode}");
        let is_first = !self.group.draws.contains_key(&own);
        let offset =
            if is_of_thread || is_of_group { 0 } else { self.offset(&own, scope, element) };
        let is_alone = self.group.writers.get(&format!("\n{}", element.text("filename")))
            == Some(&1)
            && names.iter().all(|it| self.group.writers.get(it).is_none_or(|count| *count == 1))
            && names.iter().all(|it| !self.group.columns.contains_key(it));
        let mut is_rewound = false;
        self.plan.each_enabled(&mut |other| {
            let is_same = |key| other.text(key) == element.text(key);
            is_rewound |= other.kind() == "CSVDataSet"
                && is_same("filename")
                && is_same("shareMode")
                && other.text("recycle") != "false";
        });
        let is_beside =
            self.group.writers.get(&format!("\n{}", element.text("filename"))) > Some(&1);
        let is_rewound = is_rewound && !recycles && (is_beside || !(is_of_thread || is_of_group));
        let is_followed = is_rewound && is_beside && (is_of_thread || self.group.threads == 1);
        if is_rewound && !is_followed {
            self.note(
                element,
                "a data set stays at the end of its file, although another may rewind it",
            );
        }
        let is_read = names.iter().any(|it| self.mentioned.contains(it));
        let is_whole =
            (recycles && offset == 0) || (stops && is_read && !is_of_group && !is_random);
        if is_alone && is_first && is_whole && !scope.is_irregular && !is_of_thread {
            let pick = if stops {
                "unique"
            } else if is_random {
                "shuffle"
            } else {
                ""
            };
            let (source, fields) = self.source((&file, pick), rows, &names);
            let columns = fields.iter().map(|field| format!("{source}.{field}"));
            self.group.columns.extend(names.into_iter().zip(columns));
            return Ok(());
        }
        let (source, fields) = self.source((&file, ""), rows, &names);
        let (position, is_over) = if is_followed {
            // At the end of the file, it waits until another data set has rewound it.
            let (over, next) =
                (format!("{own} over"), format!("({} + {})", variable(&own), offset + 1));
            self.test.initial_expressions.insert(own.clone(), "-1".to_owned());
            self.group.draws.insert(own.clone(), None);
            self.before.push(Step::Set {
                variable: over.clone(),
                value: format!("{next} > 0 && {next} % rows({source}) == 0"),
            });
            self.before.push(Step::Set {
                variable: own.clone(),
                value: format!("{} + ({} ? 0 : 1)", variable(&own), variable(&over)),
            });
            (format!("{} + {offset}", variable(&own)), variable(&over))
        } else {
            let position = match (self.next_of(&own, !is_of_thread), offset) {
                (position, 0) => position,
                (position, offset) => format!("{position} + {offset}"),
            };
            let is_over = format!("{position} >= rows({source})");
            (position, is_over)
        };
        let stop = Step::If {
            condition: is_over.clone(),
            steps: vec![Step::Plain { action: "stop", value: Yaml::plain("vu") }],
        };
        self.before.extend(stops.then_some(stop));
        if is_random {
            self.before.push(Step::Set {
                variable: format!("{own} chosen"),
                value: format!("random_int(0, rows({source}) - 1)"),
            });
        }
        let position = if is_random { variable(&format!("{own} chosen")) } else { position };
        for (name, field) in names.into_iter().zip(fields) {
            let value = format!("row({source}, {position}).{field}");
            let value =
                if recycles || stops { value } else { format!("{is_over} ? \"<EOF>\" : {value}") };
            self.before.push(Step::Set { variable: name, value });
        }
        Ok(())
    }

    fn counter(&mut self, element: &Element, scope: &Scope<'_>) -> Result<(), String> {
        let name = self.constant(element, "CounterConfig.name")?;
        let (start, step) = (
            self.number(element, "CounterConfig.start")?,
            self.number(element, "CounterConfig.incr")?,
        );
        let end = Some(self.number(element, "CounterConfig.end")?)
            .filter(|_| !element.text("CounterConfig.end").is_empty());
        let own = self.state(element.kind(), &format!("{name} count"), "-1");
        let is_shared = !element.is("CounterConfig.per_user");
        if element.is("CounterConfig.reset_on_tg_iteration") && !is_shared {
            self.group.first.push(Step::Set { variable: own.clone(), value: "-1".to_owned() });
        }
        let offset = if is_shared { self.offset(&own, scope, element) } else { 0 };
        let format = self.constant(element, "CounterConfig.format")?;
        let period = match end.map(|end| i128::from(end) - i128::from(start)) {
            Some(..0) if step < 0 => {
                return Err(
                    "a counter that falls from above its maximum is not translated".to_owned()
                );
            }
            Some(span) if step > 0 => format!(" % {}", span.max(0) / i128::from(step) + 1),
            _ => String::new(),
        };
        let count = format!("{} + {offset}", self.next_of(&own, is_shared));
        let count = count.strip_suffix(" + 0").map_or_else(|| format!("({count})"), str::to_owned);
        let value = format!("{start} + {count}{period} * {step}");
        let value = match format.is_empty() {
            true => value,
            false if start < 0 || step < 0 => {
                return Err("a format for negative numbers is not translated".to_owned());
            }
            false => formatted(&value, &format)?,
        };
        self.before.push(Step::Set { variable: name, value });
        Ok(())
    }

    fn random_variable(&mut self, element: &Element) -> Result<(), String> {
        let (low, high) =
            (self.number(element, "minimumValue")?, self.number(element, "maximumValue")?);
        let (name, format) =
            (self.constant(element, "variableName")?, self.constant(element, "outputFormat")?);
        // Without a seed, it does not matter whether threads share their generator.
        element.text("perThread");
        self.before.push(Step::Set {
            variable: name.clone(),
            value: format!("random_int({low}, {})", high.max(low)),
        });
        if !format.is_empty() {
            self.before.push(Step::Set {
                variable: name.clone(),
                value: formatted(&variable(&name), &format)?,
            });
        }
        Ok(())
    }

    /// User Parameters: each thread has a column of values.
    pub(super) fn parameters(&mut self, element: &Element) -> Vec<Step> {
        let mut steps = Vec::new();
        for (at, name) in element.list("UserParameters.names").map(Element::own_text).enumerate() {
            let columns = element.list("UserParameters.thread_values");
            let values = columns.map(|it| {
                self.text(it.items().nth(at).map_or("", Element::own_text), element).expression()
            });
            let value = match &values.collect::<Vec<_>>()[..] {
                [] => continue,
                [only] => only.clone(),
                all => format!("[{}][(vu.id - 1) % {}]", all.join(", "), all.len()),
            };
            steps.append(&mut self.before);
            steps.push(Step::Set { variable: name.to_owned(), value });
        }
        steps
    }

    /// The steps that an element runs at the start of each pass; `None` if it is of another kind.
    pub(super) fn advance(
        &mut self,
        element: &'e Element,
        scope: &Scope<'e>,
    ) -> Option<Result<Vec<Step>, String>> {
        let result = match element.kind() {
            "CSVDataSet" | "RandomCSVDataSetConfig" => self.data_set(element, scope),
            "CounterConfig" => self.counter(element, scope),
            "RandomVariableConfig" => self.random_variable(element),
            "UserParameters" if element.is("UserParameters.per_iteration") => {
                return Some(Ok(self.parameters(element)));
            }
            _ => return None,
        };
        let steps = std::mem::take(&mut self.before);
        Some(result.map(|()| steps))
    }
}
