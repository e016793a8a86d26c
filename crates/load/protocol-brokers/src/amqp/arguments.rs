//! The arguments of queues, bindings, and consumers, whose types matter to the broker.

use amq_protocol::types::{AMQPValue, FieldTable};
use hyperscale_protocol::{Keys, PrepareError};
use serde_json::{Map, Value};

use crate::amqp::error::AmqpKeyError;
use crate::amqp::frames::SHORT_STRING_BYTES_MAX;

/// Converts the mapping in the key `name`. Without that key, the table is empty.
pub(super) fn read(keys: &Keys<'_>, name: &str) -> Result<FieldTable, PrepareError> {
    match &keys.0[name] {
        Value::Null => Ok(FieldTable::default()),
        Value::Object(fields) => to_table(fields),
        _ => Err(PrepareError::must_be(name, "a mapping, such as `{ x-queue-type: quorum }`")),
    }
}

fn to_table(fields: &Map<String, Value>) -> Result<FieldTable, PrepareError> {
    let mut table = FieldTable::default();
    for (name, field) in fields {
        if name.len() > SHORT_STRING_BYTES_MAX {
            return Err(AmqpKeyError::ArgumentNameTooLong.into());
        }
        table.insert(name.as_str().into(), to_value(field)?);
    }
    Ok(table)
}

fn to_value(json: &Value) -> Result<AMQPValue, PrepareError> {
    Ok(match json {
        Value::Null => AMQPValue::Void,
        Value::Bool(is_true) => AMQPValue::Boolean(*is_true),
        Value::Number(number) => match number.as_i64() {
            Some(integer) => AMQPValue::LongLongInt(integer),
            None => AMQPValue::Double(number.as_f64().unwrap_or_default()),
        },
        Value::String(text) => AMQPValue::LongString(text.as_str().into()),
        Value::Array(elements) => {
            let values: Vec<_> = elements.iter().map(to_value).collect::<Result<_, _>>()?;
            AMQPValue::FieldArray(values.into())
        }
        Value::Object(fields) => AMQPValue::FieldTable(to_table(fields)?),
    })
}
