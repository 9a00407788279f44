//! The names and types of the fields in etcd's messages, from the descriptors of the `.proto` files.

use std::collections::HashMap;
use std::sync::LazyLock;

use prost::Message;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorSet};

/// The packages of etcd's API. They use no maps, no floating-point numbers and no nested declarations of messages.
const PACKAGES: [&str; 5] = [
    "etcdserverpb",
    "mvccpb",
    "authpb",
    "v3lockpb",
    "v3electionpb",
];

static SCHEMA: LazyLock<Schema> = LazyLock::new(Schema::read);

struct Schema {
    /// The fields of each [`MessageType`].
    messages: Vec<Vec<Field>>,
    /// By the path of the method.
    signatures: HashMap<String, Signature>,
}

/// The types of a method's messages.
#[derive(Clone, Copy, Debug)]
pub(super) struct Signature {
    pub(super) request: MessageType,
    pub(super) answer: MessageType,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct MessageType(usize);

#[derive(Debug)]
pub(super) struct Field {
    /// The name in the `.proto` file, which answers use.
    pub(super) name: String,
    /// The other name that requests may use.
    pub(super) camel_case_name: String,
    pub(super) number: u32,
    pub(super) kind: FieldKind,
    pub(super) is_list: bool,
    /// The full name of the `oneof` that contains this field.
    pub(super) oneof: Option<String>,
}

#[derive(Debug)]
pub(super) enum FieldKind {
    Bool,
    Int64,
    Uint32,
    Uint64,
    String,
    Bytes,
    /// With the names and numbers of its values.
    Enum(Vec<(String, i32)>),
    Message(MessageType),
}

impl Signature {
    /// Returns `None` if etcd has no method with this gRPC path.
    pub(super) fn of(path: &str) -> Option<Self> {
        SCHEMA.signatures.get(path).copied()
    }
}

impl MessageType {
    pub(super) fn fields(self) -> &'static [Field] {
        &SCHEMA.messages[self.0]
    }
}

/// All declared types, with their full names. These begin with a dot, as references in descriptors do.
#[derive(Default)]
struct Declarations<'a> {
    messages: Vec<(String, &'a DescriptorProto)>,
    enums: HashMap<String, &'a EnumDescriptorProto>,
}

impl Schema {
    fn read() -> Self {
        let set = FileDescriptorSet::decode(raftery_proto::DESCRIPTORS);
        let mut files = set.expect("the build has encoded the descriptors").file;
        files.retain(|file| PACKAGES.contains(&file.package()));
        let mut declared = Declarations::default();
        for file in &files {
            let package = format!(".{}", file.package());
            declared.add_enums(&package, &file.enum_type);
            for message in &file.message_type {
                let name = format!("{package}.{}", message.name());
                declared.add_enums(&name, &message.enum_type);
                declared.messages.push((name, message));
            }
        }
        let mut signatures = HashMap::new();
        for file in &files {
            for service in &file.service {
                for method in &service.method {
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    let request = declared.message(method.input_type());
                    let answer = declared.message(method.output_type());
                    signatures.insert(path, Signature { request, answer });
                }
            }
        }
        let messages = declared.messages.iter().map(|(name, message)| {
            let fields = message.field.iter();
            fields
                .map(|field| declared.field(name, message, field))
                .collect()
        });
        Self {
            messages: messages.collect(),
            signatures,
        }
    }
}

impl<'a> Declarations<'a> {
    fn add_enums(&mut self, scope: &str, enums: &'a [EnumDescriptorProto]) {
        for declared in enums {
            self.enums
                .insert(format!("{scope}.{}", declared.name()), declared);
        }
    }

    fn message(&self, name: &str) -> MessageType {
        let index = self.messages.iter().position(|(known, _)| known == name);
        MessageType(index.expect("etcd's packages refer only to each other"))
    }

    fn field(&self, scope: &str, message: &DescriptorProto, field: &FieldDescriptorProto) -> Field {
        let kind = match field.r#type() {
            Type::Bool => FieldKind::Bool,
            Type::Int64 => FieldKind::Int64,
            Type::Uint32 => FieldKind::Uint32,
            Type::Uint64 => FieldKind::Uint64,
            Type::String => FieldKind::String,
            Type::Bytes => FieldKind::Bytes,
            Type::Message => FieldKind::Message(self.message(field.type_name())),
            Type::Enum => {
                let values = self.enums[field.type_name()].value.iter();
                FieldKind::Enum(
                    values
                        .map(|value| (value.name().to_owned(), value.number()))
                        .collect(),
                )
            }
            other => unreachable!("etcd's API has no field of the type {other:?}"),
        };
        let oneof = field
            .oneof_index
            .map(|index| message.oneof_decl[index as usize].name());
        Field {
            name: field.name().to_owned(),
            camel_case_name: field.json_name().to_owned(),
            number: field.number().cast_unsigned(),
            kind,
            is_list: field.label() == Label::Repeated,
            oneof: oneof.map(|name| format!("{}.{name}", &scope[1..])),
        }
    }
}
