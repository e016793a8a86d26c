use proptest::prelude::*;
use prost_reflect::DynamicMessage;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorSet, MessageOptions};
use serde_json::json;

use super::*;
use crate::grpc::failure::describe_failure;
use crate::grpc::framing::PREFIX_BYTES;
use crate::grpc::json_form::JsonFields;
use crate::grpc::limits::Limits;
use crate::grpc::messages::{ResponseType, encode_message};

fn pool_of(files: &[(&str, &[u8])]) -> Result<DescriptorPool, SchemaError> {
    let files: Vec<_> = files
        .iter()
        .map(|(path, bytes)| ((*path).to_owned(), Bytes::copy_from_slice(bytes)))
        .collect();
    build_pool(&files)
}

/// The message `A` of a source.
pub(in crate::grpc) fn message_type(source: &str) -> MessageDescriptor {
    pool_of(&[("a.proto", source.as_bytes())]).unwrap().get_message_by_name("A").unwrap()
}

fn encoded(descriptor: &MessageDescriptor, message: &Value) -> Vec<u8> {
    let mut framed = Vec::new();
    encode_message(descriptor, message, &mut framed).unwrap();
    framed.split_off(PREFIX_BYTES)
}

fn response_type(descriptor: &MessageDescriptor, json_fields: JsonFields) -> ResponseType {
    let descriptor = descriptor.clone();
    ResponseType { descriptor, is_stream: false, json_fields, limits: Limits::NONE }
}

fn echoed(descriptor: &MessageDescriptor, message: &Value) -> Value {
    let output = response_type(descriptor, JsonFields::SetOnly);
    output.decode_message(&encoded(descriptor, message)).unwrap()
}

#[test]
fn an_import_finds_a_file_whose_path_was_written_on_windows() {
    let pool = pool_of(&[
        (r"C:\api\calls.proto", b"syntax = 'proto3'; import 'types/id.proto';"),
        (r"C:\api\types\id.proto", b"syntax = 'proto3'; message Id {}"),
    ]);

    assert!(pool.unwrap().get_message_by_name("Id").is_some());
}

#[test]
fn a_proto_file_can_be_in_any_directory() {
    for directory in ["..", ".", "/schemas", "a/../b"] {
        let calls = b"syntax = 'proto3'; import 'id.proto'; message Call { Id id = 1; }";

        let pool = pool_of(&[
            (&format!("{directory}/calls.proto"), calls),
            (&format!("{directory}/id.proto"), b"syntax = 'proto3'; message Id {}"),
        ]);

        assert!(pool.unwrap().get_message_by_name("Call").is_some(), "{directory}");
    }
}

#[test]
fn an_import_that_is_not_listed_gets_advice() {
    let source = b"syntax = 'proto3'; import 'b.proto';";

    let error = pool_of(&[("a.proto", source)]).unwrap_err().to_string();

    assert!(error.contains("b.proto") && error.contains("list each imported file"), "{error}");
}

#[test]
fn an_any_can_hold_a_type_of_a_file_that_the_first_does_not_import() {
    let shop = b"syntax = 'proto3'; import 'google/protobuf/any.proto';
        message Item { google.protobuf.Any extra = 1; }";
    let pool = pool_of(&[
        ("api/shop.proto", shop),
        ("api/id.proto", b"syntax = 'proto3'; message Id { int32 n = 1; }"),
        ("old/shop.proto", b"syntax = 'proto3'; message Item {}"),
        (
            "api/gift.proto",
            b"syntax = 'proto3'; import 'shop.proto'; import 'id.proto';
            message Gift { Id id = 1; Item item = 2; }",
        ),
    ]);
    let item = pool.unwrap().get_message_by_name("Item").unwrap();

    let message = json!({ "extra": { "@type": "type.googleapis.com/Gift", "id": { "n": 7 } } });

    assert_eq!(echoed(&item, &message), message);
}

#[test]
fn a_float_has_no_more_digits_than_it_needs() {
    let descriptor = message_type(
        "syntax = 'proto3';
        import 'google/protobuf/any.proto'; import 'google/protobuf/wrappers.proto';
        message A {
          float one = 1; repeated float many = 2; map<string, float> named = 3; double wide = 4;
          google.protobuf.FloatValue wrapped = 5; repeated google.protobuf.Any more = 6;
        }",
    );

    let message = json!({
        "one": 19.99, "many": [0.1, 3.4e38], "named": { "a": 1.1 }, "wrapped": 0.19,
        "wide": 19.989_999_771_118_164,
        "more": [
            { "@type": "type.googleapis.com/A", "one": 2.2 },
            { "@type": "type.googleapis.com/google.protobuf.FloatValue", "value": 3.3 },
        ],
    });

    assert_eq!(echoed(&descriptor, &message), message);
}

#[test]
fn a_failure_has_a_message_with_defaults_and_its_details() {
    let descriptor = message_type("syntax = 'proto3'; message A { string name = 1; A next = 2; }");
    let output = response_type(&descriptor, JsonFields::WithNulls);

    // The status has the code 14, and an `A` whose name is `a`.
    let failure = describe_failure(&output, "CA4aCgoDeC9BEgMKAWE=");

    assert_eq!(failure["message"], json!({ "name": "", "next": null }));
    assert_eq!(failure["details"], json!([{ "@type": "x/A", "name": "a", "next": null }]));
    assert_eq!(describe_failure(&output, "%")["details"], json!([]));
}

#[test]
fn the_features_of_an_edition_decide_the_wire_format() {
    let descriptor = message_type(
        "// A comment.
        edition = '2023';
        option features.repeated_field_encoding = EXPANDED;
        message A {
          option features.json_format = ALLOW;
          int32 explicit = 1;
          int32 implicit = 2 [features.field_presence = IMPLICIT];
          repeated int32 expanded = 3;
          repeated int32 packed = 4 [features = { repeated_field_encoding: PACKED }];
          A delimited = 5 [features.message_encoding = DELIMITED];
        }",
    );

    for (message, bytes) in [
        (json!({ "explicit": 0 }), &[8, 0][..]),
        (json!({ "implicit": 0 }), &[]),
        (json!({ "expanded": [1, 2] }), &[24, 1, 24, 2]),
        (json!({ "packed": [1, 2] }), &[34, 2, 1, 2]),
        (json!({ "delimited": {} }), &[43, 44]),
    ] {
        assert_eq!(encoded(&descriptor, &message), bytes, "{message}");
    }
}

#[test]
fn a_schema_that_cannot_be_used_is_refused_with_a_reason() {
    let protoset = |file| FileDescriptorSet { file: vec![file] }.encode_to_vec();
    let file = FileDescriptorProto { name: Some("a.proto".to_owned()), ..Default::default() };
    let unknown_syntax = FileDescriptorProto { syntax: Some("proto9".to_owned()), ..file.clone() };
    let entry = DescriptorProto {
        name: Some("Entry".to_owned()),
        options: Some(MessageOptions { map_entry: Some(true), ..Default::default() }),
        ..Default::default()
    };
    let empty_map_entry = FileDescriptorProto { message_type: vec![entry], ..file };

    for (path, bytes, reason) in [
        ("a.protoset", protoset(unknown_syntax), "unsupported syntax"),
        ("a.protoset", protoset(empty_map_entry), "`Entry` is not a valid entry of a map"),
        ("a.proto", b"edition = '2099';".to_vec(), "unsupported syntax"),
        ("a.proto", b"edition = '2024'; local message A {}".to_vec(), "compile it to a protoset"),
        ("a.proto", "message A {".repeat(100_000).into_bytes(), "levels of nesting"),
        ("a.proto", format!("option (a){} = 1;", ".a".repeat(999)).into(), "levels of nesting"),
    ] {
        let error = pool_of(&[(path, &bytes)]).unwrap_err().to_string();

        assert!(error.contains(reason), "{error}");
    }
}

proptest! {
    #[test]
    fn a_damaged_protoset_is_refused_or_works(damage: [(prop::sample::Index, u8); 2]) {
        let descriptor = message_type(
            "syntax = 'proto2'; enum E { Z = 0; }
            message A {
              map<int32, A> m = 1; repeated E e = 2 [packed = true]; oneof o { float f = 3; }
              optional int32 d = 4 [default = 5];
            }",
        );
        let message = json!({ "m": { "1": {} }, "e": [0], "f": 1 });
        let wire = encoded(&descriptor, &message);
        let file = descriptor.parent_file().file_descriptor_proto().clone();
        let mut bytes = FileDescriptorSet { file: vec![file] }.encode_to_vec();
        for (index, value) in damage {
            *index.get_mut(&mut bytes) = value % 20;
        }

        let pool = pool_of(&[("a.protoset", &bytes)]).unwrap_or_default();

        if let Some(damaged) = pool.get_message_by_name("A") {
            let _may_fail = response_type(&damaged, JsonFields::WithNulls).decode_message(&wire);
            let _may_fail = DynamicMessage::deserialize(damaged, &message).map(|it| it.encode_to_vec());
        }
    }
}

#[test]
fn the_objects_in_a_list_value_get_no_further_members() {
    let descriptor = message_type(
        "syntax = 'proto3'; import 'google/protobuf/struct.proto'; \
         message A { google.protobuf.ListValue rows = 1; }",
    );
    let message = json!({ "rows": [{ "name": "kettle" }] });

    let output = response_type(&descriptor, JsonFields::WithNulls);

    assert_eq!(output.decode_message(&encoded(&descriptor, &message)).unwrap(), message);
}

#[test]
fn an_invalid_source_after_a_protoset_is_left_out() {
    let file = message_type("syntax = 'proto3'; message A {}").parent_file();
    let set = FileDescriptorSet { file: vec![file.file_descriptor_proto().clone()] };

    let pool = pool_of(&[("a.protoset", &set.encode_to_vec()), ("bad.proto", b"message {")]);

    assert!(pool.unwrap().get_message_by_name("A").is_some());
}
