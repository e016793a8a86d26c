//! The arguments of queues, bindings, and consumers, whose types matter to the broker.

use amq_protocol::types::{AMQPValue, FieldTable};
use hyperscale_protocol::Keys;
use serde_json::{Map, Value};

pub(super) fn read(keys: &Keys<'_>, name: &str) -> Result<FieldTable, String> {
    match &keys.0[name] {
        Value::Null => Ok(FieldTable::default()),
        Value::Object(fields) => table(fields),
        _ => Err(format!("`{name}` is a mapping, such as `{{ x-queue-type: quorum }}`")),
    }
}

fn table(fields: &Map<String, Value>) -> Result<FieldTable, String> {
    let mut table = FieldTable::default();
    for (name, field) in fields {
        if name.len() > 255 {
            return Err("the name of an argument can have up to 255 bytes".to_owned());
        }
        table.insert(name.as_str().into(), value(field)?);
    }
    Ok(table)
}

fn value(json: &Value) -> Result<AMQPValue, String> {
    Ok(match json {
        Value::Null => AMQPValue::Void,
        Value::Bool(is_true) => AMQPValue::Boolean(*is_true),
        Value::Number(number) => match number.as_i64() {
            Some(whole) => AMQPValue::LongLongInt(whole),
            None => AMQPValue::Double(number.as_f64().unwrap_or_default()),
        },
        Value::String(text) => AMQPValue::LongString(text.as_str().into()),
        Value::Array(all) => {
            AMQPValue::FieldArray(all.iter().map(value).collect::<Result<Vec<_>, _>>()?.into())
        }
        Value::Object(fields) => AMQPValue::FieldTable(table(fields)?),
    })
}
