//! Refuses a duration that is recorded in a metric that has another unit of time.
//!
//! While a test runs, a duration is a plain number, so only the compiler knows its unit.

use hyperscale_expr::{Typed, is_time};
use hyperscale_plan::expr::functions::Ty;
use hyperscale_plan::expr::{BinaryOp, Expr, Function, Value, Var};
use hyperscale_plan::units::TIME_UNITS;
use hyperscale_plan::{LocalIndex, MetricIndex};

use super::Compiler;
use crate::diagnostics::Draft;
use crate::yaml::Node;

const SECONDS: &str = "seconds";
const MILLISECONDS: &str = "milliseconds";

impl Compiler<'_> {
    /// Returns the unit of an expression that is known to be a duration. A product has none,
    /// because multiplying is how users convert units.
    pub(super) fn duration_unit(&self, expr: &Expr) -> Option<&'static str> {
        // `times` lists the variables that hold a timestamp.
        let times = &self.runtime.times;
        match expr {
            Expr::Var(Var::Latency | Var::FirstByte) => Some(SECONDS),
            // A variable has the unit of its most recently compiled assignment.
            Expr::Var(Var::Local(local)) => self.duration_units.get(local).copied(),
            // Timestamps such as `now` are in milliseconds, and so is their difference.
            Expr::Binary(BinaryOp::Subtract, end, start)
                if is_time(end, times) && is_time(start, times) =>
            {
                Some(MILLISECONDS)
            }

            // The remaining operations keep the unit of their operands.
            Expr::Binary(BinaryOp::Add | BinaryOp::Subtract, left, right)
            | Expr::Conditional(_, left, right) => {
                self.duration_unit(left).or_else(|| self.duration_unit(right))
            }
            // This is an average, because converting a unit of time divides by at least 60.
            Expr::Binary(BinaryOp::Divide, sum, count)
                if matches!(**count, Expr::Literal(Value::Int(1..60))) =>
            {
                self.duration_unit(sum)
            }
            Expr::Call(
                Function::Min | Function::Max | Function::Round | Function::Int | Function::Double,
                arguments,
            ) => arguments.iter().find_map(|argument| self.duration_unit(argument)),
            _ => None,
        }
    }

    /// Like [`Self::duration_unit`], but also recognizes a constant such as `250ms`.
    pub(super) fn typed_duration_unit(&self, value: &Typed) -> Option<&'static str> {
        match (&value.expr, value.ty) {
            (Expr::Literal(_), Ty::Duration) => Some(SECONDS),
            (expr, _) => self.duration_unit(expr),
        }
    }

    /// Call this after [`Self::note_assignment`], which forgets the variable's previous unit.
    pub(super) fn note_duration(&mut self, local: LocalIndex, unit: Option<&'static str>) {
        if let Some(unit) = unit {
            self.duration_units.insert(local, unit);
        }
    }

    pub(super) fn check_recorded_unit(&mut self, metric: MetricIndex, value: &Typed, node: &Node) {
        if let Some(metric) = self.metrics.get(metric.get())
            && let Some(unit) = self.typed_duration_unit(value)
            && let Some(conversion) = conversion(unit, metric.unit.as_str())
        {
            let message = format!(
                "this value is in {unit}, but the metric `{}` has `unit: {}`",
                metric.name, metric.unit
            );
            let text = node.as_text().unwrap_or_default();
            let note = format!("values are not converted; write `({text}) {conversion}`");
            self.collector.push_once(Draft::error(node.span, message).note(note).link("metrics"));
        }
    }
}

/// Returns the operation that converts between two different units of time, such as `* 1000`.
fn conversion(from: &str, to: &str) -> Option<String> {
    let from = nanoseconds_in(from)?;
    let to = nanoseconds_in(to)?;
    if from > to {
        return Some(format!("* {}", from / to));
    }
    // The decimal point prevents an integer division.
    (from < to).then(|| format!("/ {:.1}", to / from))
}

fn nanoseconds_in(unit: &str) -> Option<f64> {
    let symbol = match unit {
        SECONDS => "s",
        MILLISECONDS => "ms",
        other => other,
    };
    TIME_UNITS.iter().find(|(name, _)| *name == symbol).map(|(_, nanoseconds)| *nanoseconds)
}
