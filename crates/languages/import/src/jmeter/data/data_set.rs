//! The CSV Data Set Config, and the plugin Random CSV Data Set Config.
//!
//! A data set has two translations:
//!
//! - In the common case, each iteration takes the next row of a file that all threads share. A data
//!   source of a test works that way by itself, so `${user}` simply becomes `accounts.user`.
//! - Otherwise, steps advance a *cursor*, which is a variable with the index of the row, and then
//!   assign `row(accounts, index).user`. The function `row` wraps around at the end of the file.
//!   These steps are added to the reader's pending steps.

use super::DataError;
use super::source::{DataSource, base_name};
use super::table::Table;
use crate::expression::variable;
use crate::jmeter::Reader;
use crate::jmeter::cursor::{BEFORE_FIRST, Sharing};
use crate::jmeter::scope::Scope;
use crate::jmeter::steps::{assign, stop};
use crate::jmeter::tree::Element;
use crate::step::Step;

struct DataSet<'e> {
    element: &'e Element,
    file: String,
    table: Table,
    is_random: bool,
    at_end: AtEnd,
    sharing: Sharing,
    /// The name of the cursor. As in JMeter, data sets with the same file and the same sharing mode
    /// have the same cursor.
    cursor: String,
}

/// What a data set does after its last row.
#[derive(Clone, Copy, PartialEq)]
enum AtEnd {
    Recycle,
    StopThread,
    /// All its variables get the text `<EOF>`.
    SetEofMarker,
}

/// Expressions for the state of a cursor that has just advanced.
struct Position {
    row_index: String,
    is_past_end: String,
}

impl<'e> DataSet<'e> {
    fn new(element: &'e Element, file: String, table: Table) -> Self {
        let mode = share_mode(element);
        let sharing = match mode {
            "shareMode.thread" => Sharing::PerThread,
            "shareMode.group" => Sharing::PerGroup,
            // Any other text is a name under which thread groups share the file.
            _ => Sharing::AllThreads,
        };
        // Only the part before the line break becomes the variable's name in the test file.
        let cursor = format!("{} row\n{file} {mode}", base_name(&file));

        let is_random = element.is_true("randomOrder");
        Self { element, file, table, is_random, at_end: AtEnd::of(element), sharing, cursor }
    }
}

impl AtEnd {
    fn of(element: &Element) -> Self {
        let is_plugin = element.kind() != "CSVDataSet";
        let recycle = if is_plugin { "rewindOnTheEndOfList" } else { "recycle" };
        // The plugin has no such setting, and always stops.
        let stops = element.is_true("stopThread") || is_plugin;

        if element.text(recycle) != "false" {
            Self::Recycle
        } else if stops {
            Self::StopThread
        } else {
            Self::SetEofMarker
        }
    }
}

impl Reader<'_, '_, '_> {
    /// Makes the variables of a data set available, with the simpler translation if that is exact.
    pub(super) fn add_data_set(
        &mut self,
        element: &Element,
        scope: &Scope<'_>,
    ) -> Result<(), DataError> {
        let file = self.constant_property(element, "filename")?.trim().to_owned();
        let table = self.read_table(element, &file)?;
        // Variables that are named in the header of the file were unknown until now. This keeps
        // later elements from treating them as constants.
        self.assigned_variables.extend(table.variables.iter().cloned());
        let data_set = DataSet::new(element, file, table);

        // `register_cursor_use` adds a cursor to this map if all thread groups share it, so the
        // lookup must come first.
        let is_cursor_new = !self.group.cursor_advances.contains_key(&data_set.cursor);
        // The offset is the number of rows that earlier thread groups use up.
        let offset = self.register_cursor_use(&data_set.cursor, data_set.sharing, scope, element);
        let waits_for_rewind = self.decide_waiting_for_rewind(&data_set);

        let takes_one_row_per_iteration = is_cursor_new && !scope.is_in_loop_or_branch;
        if takes_one_row_per_iteration
            && self.owns_file_and_variables(&data_set)
            && self.has_order_of_data_source(&data_set, offset)
        {
            self.bind_variables_to_columns(data_set);
            return Ok(());
        }

        // This copies the table into the test. `None` omits the source's `pick` order, because the
        // cursor selects the rows.
        let source = self.data_sources.declare(self.test, &data_set.file, &data_set.table, None);
        let position = if waits_for_rewind {
            self.advance_row_unless_at_end(&data_set, &source, offset)
        } else {
            self.advance_row(&data_set, &source, offset)
        };
        self.assign_row(&data_set, &source, position);
        Ok(())
    }

    /// Returns how many data sets in the thread group read the same file. This can be 0, because
    /// the count does not follow Module Controllers.
    fn readers_in_group(&self, data_set: &DataSet<'_>) -> usize {
        self.group.data_sets_per_file.get(data_set.element.text("filename")).copied().unwrap_or(0)
    }

    /// Whether no other element of the thread group reads the file or sets one of the variables.
    fn owns_file_and_variables(&self, data_set: &DataSet<'_>) -> bool {
        let is_exclusive = |name: &String| {
            self.group.assignments_per_variable.get(name).is_none_or(|count| *count == 1)
                && !self.group.columns.contains_key(name)
        };
        self.readers_in_group(data_set) == 1 && data_set.table.variables.iter().all(is_exclusive)
    }

    /// Whether a data source hands out the same rows by itself.
    fn has_order_of_data_source(&self, data_set: &DataSet<'_>, offset: u64) -> bool {
        match data_set.at_end {
            AtEnd::Recycle => data_set.sharing != Sharing::PerThread && offset == 0,
            // `pick: unique` gives each row once in the whole test, in order. It ends only the VUs
            // of a workflow that reads the source.
            AtEnd::StopThread => {
                let variables = &data_set.table.variables;
                let is_read = variables.iter().any(|name| self.read_variables.contains(name));
                data_set.sharing == Sharing::AllThreads && !data_set.is_random && is_read
            }
            AtEnd::SetEofMarker => false,
        }
    }

    fn bind_variables_to_columns(&mut self, data_set: DataSet<'_>) {
        let pick = match data_set.at_end {
            AtEnd::StopThread => Some("unique"),
            _ if data_set.is_random => Some("shuffle"),
            _ => None,
        };
        let source = self.data_sources.declare(self.test, &data_set.file, &data_set.table, pick);

        for (name, field) in data_set.table.variables.into_iter().zip(&source.fields) {
            self.group.columns.insert(name, format!("{}.{field}", source.name));
        }
    }

    /// A data set that does not recycle continues after all if another data set with the same
    /// cursor rewinds the file. Returns whether the test imitates that, which is possible if one
    /// thread runs both data sets and has the cursor to itself. Other cases are reported.
    fn decide_waiting_for_rewind(&mut self, data_set: &DataSet<'_>) -> bool {
        let is_shared_in_group = self.readers_in_group(data_set) > 1;
        let may_be_rewound = is_file_recycled(self.plan, data_set.element)
            && data_set.at_end != AtEnd::Recycle
            && (is_shared_in_group || data_set.sharing == Sharing::AllThreads);
        if !may_be_rewound {
            return false;
        }

        let has_one_thread = data_set.sharing == Sharing::PerThread || self.group.threads == 1;
        if is_shared_in_group && has_one_thread {
            return true;
        }
        let message = "a data set stays at the end of its file, although another may rewind it";
        self.note_difference(data_set.element, message);
        false
    }

    fn advance_row(
        &mut self,
        data_set: &DataSet<'_>,
        source: &DataSource,
        offset: u64,
    ) -> Position {
        let cursor = self.advance_cursor(&data_set.cursor, data_set.sharing);
        let row_index = if offset == 0 { cursor } else { format!("{cursor} + {offset}") };
        let is_past_end = format!("{row_index} >= rows({})", source.name);
        Position { row_index, is_past_end }
    }

    /// Advances the cursor unless it would wrap around, which is left to a data set that recycles.
    fn advance_row_unless_at_end(
        &mut self,
        data_set: &DataSet<'_>,
        source: &DataSource,
        offset: u64,
    ) -> Position {
        self.set_initial_value(&data_set.cursor, BEFORE_FIRST);
        self.mark_cursor_unpredictable(&data_set.cursor);
        let cursor = variable(&data_set.cursor);

        let next_index = format!("({cursor} + {})", offset + 1);
        let would_wrap = format!("{next_index} > 0 && {next_index} % rows({}) == 0", source.name);
        let end_flag = format!("{} over", data_set.cursor);
        self.pending_steps.push(assign(&end_flag, &would_wrap));

        let is_past_end = variable(&end_flag);
        let advanced = format!("{cursor} + ({is_past_end} ? 0 : 1)");
        self.pending_steps.push(assign(&data_set.cursor, &advanced));
        Position { row_index: format!("{cursor} + {offset}"), is_past_end }
    }

    /// Adds the steps that handle the end of the file, and copy a row into the variables.
    fn assign_row(&mut self, data_set: &DataSet<'_>, source: &DataSource, position: Position) {
        let Position { mut row_index, is_past_end } = position;
        if data_set.at_end == AtEnd::StopThread {
            let condition = is_past_end.clone();
            self.pending_steps.push(Step::If { condition, steps: vec![stop("vu")] });
        }

        if data_set.is_random {
            // The index is stored, so that all variables come from the same row.
            let chosen = format!("{} chosen", data_set.cursor);
            let random_index = format!("random_int(0, rows({}) - 1)", source.name);
            self.pending_steps.push(assign(&chosen, &random_index));
            row_index = variable(&chosen);
        }

        for (name, field) in data_set.table.variables.iter().zip(&source.fields) {
            let mut value = format!("row({}, {row_index}).{field}", source.name);
            if data_set.at_end == AtEnd::SetEofMarker {
                value = format!("{is_past_end} ? \"<EOF>\" : {value}");
            }
            self.pending_steps.push(assign(name, &value));
        }
    }
}

/// Returns a data set's "Sharing mode". The plugin has a checkbox instead.
fn share_mode(element: &Element) -> &str {
    if element.is_true("independentListPerThread") {
        return "shareMode.thread";
    }
    match element.text("shareMode") {
        "" => "shareMode.all",
        mode => mode,
    }
}

/// Whether any data set in the plan recycles the same file, in the same sharing mode.
fn is_file_recycled(plan: &Element, data_set: &Element) -> bool {
    let mut is_recycled = false;
    for other in plan.enabled_subtree() {
        let has_same = |property| other.text(property) == data_set.text(property);
        is_recycled |= other.kind() == "CSVDataSet"
            && has_same("filename")
            && has_same("shareMode")
            && other.text("recycle") != "false";
    }
    is_recycled
}
