//! Metadata that describes the API, used to generate documentation and bindings for other languages.

use super::api::Response;
use super::service::{Request, Scope};
use super::value::Value;
use std::collections::BTreeMap;

/// An API type.
#[derive(Clone, Copy, Debug)]
pub enum TypeDoc {
    /// A boolean.
    Bool,
    /// A 64-bit floating-point number.
    Double,
    Enum(&'static EnumDoc),
    /// A 32-bit integer.
    I32,
    /// A 64-bit integer.
    I64,
    String,
    /// A struct or union.
    Struct(&'static StructDoc),
}

#[derive(Debug)]
pub struct EnumDoc {
    pub name: &'static str,
    /// The names and values of the members.
    pub members: &'static [(&'static str, i32)],
}

/// A struct, or the arguments of a method.
#[derive(Debug)]
pub struct StructDoc {
    pub rust_name: &'static str,
    /// Whether exactly one of the fields is set.
    pub is_union: bool,
    pub fields: &'static [FieldDoc],
}

impl StructDoc {
    /// Returns the name in the IDL.
    pub fn name(&self) -> &'static str {
        match self.rust_name {
            "MesosFetcherUri" => "MesosFetcherURI",
            "ResponseResult" => "Result",
            name => name,
        }
    }
}

#[derive(Debug)]
pub struct FieldDoc {
    pub id: i16,
    pub name: &'static str,
    /// The kind of collection; `None` if it is a single value.
    pub collection: Option<Collection>,
    /// The type of the value, or of the collection's elements.
    pub of: TypeDoc,
}

/// A kind of collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Collection {
    /// An ordered list.
    List,
    /// A map with string keys.
    Map,
    /// An unordered set.
    Set,
}

impl Collection {
    /// Returns the name in the IDL.
    pub const fn name(self) -> &'static str {
        match self {
            Self::List => "list",
            Self::Map => "map",
            Self::Set => "set",
        }
    }
}

/// A method of a service.
#[derive(Debug)]
pub struct MethodDoc {
    pub name: &'static str,
    /// The scope, which also determines the service.
    pub scope: Scope,
    pub arguments: TypeDoc,
}

/// A service with its parent and its own methods.
#[derive(Debug)]
pub struct ServiceDoc {
    pub name: &'static str,
    /// The service that it extends.
    pub extends: Option<&'static str>,
    /// The methods, excluding inherited ones.
    pub methods: Vec<&'static MethodDoc>,
}

/// Returns the three services.
pub fn services() -> Vec<ServiceDoc> {
    let of = |scope| {
        let methods = Request::DOCS.iter();
        methods.filter(|method| method.scope == scope).collect()
    };
    let service = |name, extends, scope| ServiceDoc {
        name,
        extends,
        methods: of(scope),
    };
    vec![
        service("ReadOnlyScheduler", None, Scope::Open),
        service(
            "AuroraSchedulerManager",
            Some("ReadOnlyScheduler"),
            Scope::Job,
        ),
        service("AuroraAdmin", Some("AuroraSchedulerManager"), Scope::Admin),
    ]
}

/// The enums and structs that methods take or return, by name.
#[derive(Debug, Default)]
pub struct Types {
    pub enums: BTreeMap<&'static str, &'static EnumDoc>,
    /// Structs and unions.
    pub structs: BTreeMap<&'static str, &'static StructDoc>,
}

/// Returns all types that the services use.
pub fn types() -> Types {
    let mut types = Types::default();
    types.take(<Response as Value>::DOC);
    for method in Request::DOCS {
        if let TypeDoc::Struct(arguments) = method.arguments {
            arguments
                .fields
                .iter()
                .for_each(|field| types.take(field.of));
        }
    }
    types
}

impl Types {
    fn take(&mut self, doc: TypeDoc) {
        match doc {
            TypeDoc::Bool | TypeDoc::Double | TypeDoc::I32 | TypeDoc::I64 | TypeDoc::String => {}
            TypeDoc::Enum(doc) => {
                self.enums.insert(doc.name, doc);
            }
            TypeDoc::Struct(doc) => {
                if self.structs.insert(doc.name(), doc).is_none() {
                    doc.fields.iter().for_each(|field| self.take(field.of));
                }
            }
        }
    }
}
