//! Protobuf editions, which the schema library does not know.
//!
//! An edition replaces the rules of proto2 and proto3 by *features*, which a file or a field can
//! set. [`lower`] expresses those that affect the wire format or the JSON in the older syntax.

use prost_reflect::prost::Message;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    UninterpretedOption,
};

use crate::grpc::errors::SchemaError;

/// The number of edition 2024 in `descriptor.proto`.
const EDITION_MAX: i32 = 1001;

// The values of features, as `descriptor.proto` numbers them.
const EXPLICIT: i32 = 1;
const IMPLICIT: i32 = 2;
const LEGACY_REQUIRED: i32 = 3;
const PACKED: i32 = 1;
const EXPANDED: i32 = 2;
const LENGTH_PREFIXED: i32 = 1;
const DELIMITED: i32 = 2;

/// Decodes a `FileDescriptorProto`, and lowers it if it has an edition.
pub(super) fn decode_file(bytes: &[u8]) -> Result<FileDescriptorProto, SchemaError> {
    let mut file = FileDescriptorProto::decode(bytes)?;

    match file.syntax() {
        "" => file.syntax = None,
        "proto2" | "proto3" => {}
        "editions" => {
            let encoded = EncodedFile::decode(bytes)?;
            if encoded.edition > EDITION_MAX {
                return Err(SchemaError::UnknownEdition { path: file.name().to_owned() });
            }
            lower(&mut file, &encoded);
        }
        _ => return Err(SchemaError::UnknownEdition { path: file.name().to_owned() }),
    }
    Ok(file)
}

/// Lowers a file that was parsed from its source, so its features are still among its options.
pub(super) fn lower_parsed(file: &mut FileDescriptorProto) {
    lower(file, &EncodedFile::default());
}

fn lower(file: &mut FileDescriptorProto, encoded: &EncodedFile) {
    let mut features = encoded.options.and_then(|options| options.features).unwrap_or_default();
    if let Some(options) = &mut file.options {
        features.take_from(&mut options.uninterpreted_option);
    }

    let mut lowering = Lowering { file_features: features, has_implicit_presence: false };
    lowering.lower_messages(&mut file.message_type, &encoded.messages);
    lowering.lower_fields(&mut file.extension, &encoded.extensions, &[]);
    file.enum_type.iter_mut().for_each(remove_enum_features);

    // Only proto3 has implicit presence, and only proto2 has enums that do not start at zero.
    let syntax = if lowering.has_implicit_presence { "proto3" } else { "proto2" };
    file.syntax = Some(syntax.to_owned());
}

struct Lowering {
    file_features: Features,
    has_implicit_presence: bool,
}

impl Lowering {
    fn lower_messages(&mut self, messages: &mut [DescriptorProto], encoded: &[EncodedMessage]) {
        let without_features = EncodedMessage::default();

        for (index, message) in messages.iter_mut().enumerate() {
            if is_map_entry(message) {
                continue;
            }
            if let Some(options) = &mut message.options {
                options.uninterpreted_option.retain(|option| !is_feature(option));
            }
            message.enum_type.iter_mut().for_each(remove_enum_features);

            let encoded = encoded.get(index).unwrap_or(&without_features);
            self.lower_fields(&mut message.field, &encoded.fields, &message.nested_type);
            self.lower_fields(&mut message.extension, &encoded.extensions, &[]);
            self.lower_messages(&mut message.nested_type, &encoded.nested);
        }
    }

    fn lower_fields(
        &mut self,
        fields: &mut [FieldDescriptorProto],
        encoded: &[EncodedField],
        nested_types: &[DescriptorProto],
    ) {
        for (index, field) in fields.iter_mut().enumerate() {
            let own = encoded.get(index).and_then(|field| field.options?.features);
            let mut own = own.unwrap_or_default();
            own.take_from(&mut field.options.get_or_insert_default().uninterpreted_option);

            let type_name = field.type_name().rsplit('.').next();
            let is_map = nested_types
                .iter()
                .any(|nested| is_map_entry(nested) && Some(nested.name()) == type_name);
            if !is_map {
                self.lower_field(field, own.or(self.file_features));
            }
        }
    }

    fn lower_field(&mut self, field: &mut FieldDescriptorProto, features: Features) {
        // The parser cannot tell a message from an enum. The linker corrects the type of an enum.
        let may_be_message = field.r#type.is_none() || field.r#type() == Type::Message;
        if may_be_message && features.message_encoding == Some(DELIMITED) {
            field.set_type(Type::Group);
        }

        if field.label() == Label::Repeated {
            let is_packed = features.repeated_encoding != Some(EXPANDED);
            field.options.get_or_insert_default().packed = Some(is_packed);
            return;
        }

        if features.presence == Some(IMPLICIT) {
            self.has_implicit_presence = true;
        } else if field.oneof_index.is_none() {
            field.proto3_optional = Some(true);
        }
        if features.presence == Some(LEGACY_REQUIRED) {
            field.set_label(Label::Required);
        }
    }
}

fn is_map_entry(message: &DescriptorProto) -> bool {
    message.options.as_ref().is_some_and(|options| options.map_entry())
}

fn remove_enum_features(descriptor: &mut EnumDescriptorProto) {
    if let Some(options) = &mut descriptor.options {
        options.uninterpreted_option.retain(|option| !is_feature(option));
    }
}

fn is_feature(option: &UninterpretedOption) -> bool {
    option.name.first().is_some_and(|name| name.name_part == "features" && !name.is_extension)
}

/// The part of a `FeatureSet` that matters to a client. `None` means that a feature is inherited.
#[derive(Clone, Copy, Message)]
#[prost(prost_path = "prost_reflect::prost")]
struct Features {
    #[prost(int32, optional, tag = "1")]
    presence: Option<i32>,
    #[prost(int32, optional, tag = "3")]
    repeated_encoding: Option<i32>,
    #[prost(int32, optional, tag = "5")]
    message_encoding: Option<i32>,
}

impl Features {
    fn or(self, inherited: Self) -> Self {
        Self {
            presence: self.presence.or(inherited.presence),
            repeated_encoding: self.repeated_encoding.or(inherited.repeated_encoding),
            message_encoding: self.message_encoding.or(inherited.message_encoding),
        }
    }

    /// Removes the features from parsed options, and applies them. They are written as
    /// `features.name = VALUE` or `features = { name: VALUE }`, and each value has only one feature.
    fn take_from(&mut self, options: &mut Vec<UninterpretedOption>) {
        for option in options.extract_if(.., |option| is_feature(option)) {
            let text = option.identifier_value.or(option.aggregate_value).unwrap_or_default();
            for word in text.split(|letter: char| !letter.is_alphanumeric() && letter != '_') {
                match word {
                    "EXPLICIT" => self.presence = Some(EXPLICIT),
                    "IMPLICIT" => self.presence = Some(IMPLICIT),
                    "LEGACY_REQUIRED" => self.presence = Some(LEGACY_REQUIRED),
                    "PACKED" => self.repeated_encoding = Some(PACKED),
                    "EXPANDED" => self.repeated_encoding = Some(EXPANDED),
                    "LENGTH_PREFIXED" => self.message_encoding = Some(LENGTH_PREFIXED),
                    "DELIMITED" => self.message_encoding = Some(DELIMITED),
                    _ => {}
                }
            }
        }
    }
}

// These types mirror `descriptor.proto`, with the fields that the library's types leave out.

#[derive(Message)]
#[prost(prost_path = "prost_reflect::prost")]
struct EncodedFile {
    #[prost(message, repeated, tag = "4")]
    messages: Vec<EncodedMessage>,
    #[prost(message, repeated, tag = "7")]
    extensions: Vec<EncodedField>,
    #[prost(message, optional, tag = "8")]
    options: Option<EncodedFileOptions>,
    #[prost(int32, tag = "14")]
    edition: i32,
}

#[derive(Clone, Copy, Message)]
#[prost(prost_path = "prost_reflect::prost")]
struct EncodedFileOptions {
    #[prost(message, optional, tag = "50")]
    features: Option<Features>,
}

#[derive(Message)]
#[prost(prost_path = "prost_reflect::prost")]
struct EncodedMessage {
    #[prost(message, repeated, tag = "2")]
    fields: Vec<EncodedField>,
    #[prost(message, repeated, tag = "3")]
    nested: Vec<Self>,
    #[prost(message, repeated, tag = "6")]
    extensions: Vec<EncodedField>,
}

#[derive(Message)]
#[prost(prost_path = "prost_reflect::prost")]
struct EncodedField {
    #[prost(message, optional, tag = "8")]
    options: Option<EncodedFieldOptions>,
}

#[derive(Clone, Copy, Message)]
#[prost(prost_path = "prost_reflect::prost")]
struct EncodedFieldOptions {
    #[prost(message, optional, tag = "21")]
    features: Option<Features>,
}
