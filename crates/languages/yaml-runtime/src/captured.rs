//! Charges a VU's variables to the worker's memory budget, because a capture can keep a whole body.

use std::sync::Arc;

use hyperscale_plan::Capture;
use hyperscale_plan::expr::Value;
use hyperscale_protocol::{BodyBudget, Reservation};

/// A `BTreeMap` allocates room for this many entries at once.
const MAP_NODE_ENTRIES: usize = 11;

pub(crate) struct CapturedMemory {
    reservation: Reservation,
    /// For each variable, the size of the value last captured into it. Measuring a list for each
    /// request would take too long, and other variables may hold data that all VUs share.
    bytes: Box<[usize]>,
}

impl CapturedMemory {
    pub(crate) fn new(budget: &Arc<BodyBudget>) -> Self {
        Self { reservation: Reservation::new(budget), bytes: Box::default() }
    }

    /// Charges the values that `captures` have just stored. Returns false if they exceed the
    /// budget.
    pub(crate) fn admit(&mut self, captures: &[Capture], locals: &[Option<Value>]) -> bool {
        if self.bytes.is_empty() {
            self.bytes = vec![0; locals.len()].into();
        }
        for at in captures.iter().map(|capture| capture.local.get()) {
            self.bytes[at] = locals[at].as_ref().map_or(0, heap_bytes);
        }
        self.update(locals)
    }

    /// Adjusts the reservation to the variables that have a value now.
    pub(crate) fn update(&mut self, locals: &[Option<Value>]) -> bool {
        let sizes = locals.iter().zip(&self.bytes).map(|(value, captured)| match value {
            Some(Value::Text(text)) => text.len(),
            Some(Value::Binary(_) | Value::Written(_) | Value::List(_) | Value::Map(_)) => {
                *captured
            }
            Some(Value::Null | Value::Bool(_) | Value::Int(_) | Value::Float(_)) | None => 0,
        });
        self.reservation.resize(sizes.sum())
    }
}

fn heap_bytes(value: &Value) -> usize {
    match value {
        Value::Null | Value::Bool(_) | Value::Int(_) | Value::Float(_) => 0,
        Value::Written(number) => number.as_str().len(),
        Value::Text(text) => text.len(),
        Value::Binary(bytes) => bytes.0.len(),
        Value::List(items) => items.iter().map(|item| size_of::<Value>() + heap_bytes(item)).sum(),
        Value::Map(entries) => {
            let slots = entries.len().next_multiple_of(MAP_NODE_ENTRIES);
            let contents = entries.iter().map(|(key, value)| key.len() + heap_bytes(value));
            slots * size_of::<(String, usize, Value)>() + contents.sum::<usize>()
        }
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_plan::{CaptureFrom, CaptureIndex, LocalIndex};

    use super::*;

    #[test]
    fn captured_bytes_use_the_budget_until_their_variable_is_cleared() {
        let body = vec![0_u8; 1 << 20];
        let budget = Arc::new(BodyBudget::new(body.len()));
        let locals = [Some(Value::bytes(&body))];
        let captures = [Capture {
            local: LocalIndex(0),
            from: CaptureFrom::Bytes,
            default: None,
            index: CaptureIndex::default(),
            keeps_previous: false,
        }];
        let mut first_vu = CapturedMemory::new(&budget);
        let mut second_vu = CapturedMemory::new(&budget);

        assert!(first_vu.admit(&captures, &locals));
        assert!(!second_vu.admit(&captures, &locals));

        assert!(first_vu.update(&[None]));
        assert!(second_vu.admit(&captures, &locals));
    }
}
