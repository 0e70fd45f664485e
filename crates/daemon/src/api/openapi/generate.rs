//! The OpenAPI document, generated from the routes.

use std::collections::BTreeMap;

use ciborium::Value;
use serde::{Serialize, Serializer};
use utoipa::OpenApi;
use utoipa::openapi::path::Operation;
use utoipa::openapi::schema::{
    ArrayItems, KnownFormat, Object, ObjectBuilder, Schema, SchemaFormat, SchemaType, Type,
};
use utoipa::openapi::{OpenApi as Document, Ref, RefOr};

use super::contact_names::FIELDS as DID_FIELDS;
use super::json::{SUFFIX, WIDE_FIELDS};
use super::types::{EventLine, Refusal, UploadLine, UploadRequest};

/// The document's metadata. The routes supply the paths and their parameters.
#[derive(OpenApi)]
#[openapi(
    info(
        title = "Overlane local API",
        description = "A JSON API over HTTP. The node serves it on the Unix socket in its home directory \
             and, if `api.listen` is set, on a loopback TCP port. Every TCP request must send \
             `Authorization: Bearer TOKEN`, with the token from the file `api.token` in the home \
             directory.",
        // The identifier is optional, but openapi-generator refuses a document without it.
        license(name = "MIT OR Apache-2.0", identifier = "MIT OR Apache-2.0")
    ),
    components(schemas(Refusal, EventLine, UploadRequest, UploadLine)),
    modifiers(&Bearer),
    security(("token" = []))
)]
pub(super) struct ApiDoc;

/// The bearer token scheme of the TCP listener.
struct Bearer;

impl utoipa::Modify for Bearer {
    fn modify(&self, document: &mut Document) {
        use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityScheme};
        let bearer = SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer));
        let components = document.components.get_or_insert_default();
        components.add_security_scheme("token", bearer);
    }
}

/// The OpenAPI document as it is published, with JSON as the first media type of each body that has it.
///
/// Several client generators label their JSON with a request's first type, and the document's model sorts CBOR first.
#[doc(hidden)]
#[derive(Debug)]
pub struct PublishedOpenApi;

impl Serialize for PublishedOpenApi {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // Unlike that of `serde_json`, this value keeps the order of a map.
        let mut document =
            Value::serialized(&super::openapi()).map_err(serde::ser::Error::custom)?;
        put_json_first(&mut document);
        document.serialize(serializer)
    }
}

fn put_json_first(value: &mut Value) {
    if let Value::Map(entries) = value {
        entries.sort_by_key(|(key, _)| key.as_text() != Some("application/json"));
        for (_, inner) in entries {
            put_json_first(inner);
        }
    }
}

/// Adds what the route annotations cannot express.
pub(super) fn complete(mut document: Document) -> Document {
    let components = document.components.iter_mut();
    for (name, schema) in components.flat_map(|it| &mut it.schemas) {
        each_open_object(schema, add_string_fields);
        match schema {
            RefOr::T(Schema::Object(request)) if name.ends_with("Request") => {
                allow_duration_text(request)
            }
            _ => each_open_object(schema, add_name_fields),
        }
    }
    if let Some(components) = &mut document.components {
        name_variants(&mut components.schemas);
    }
    for item in document.paths.paths.values_mut() {
        let operations = [
            &mut item.get,
            &mut item.put,
            &mut item.post,
            &mut item.delete,
        ];
        operations
            .into_iter()
            .flatten()
            .for_each(declare_binary_bodies);
    }
    document
}

/// Makes each variant of a union a schema of its own, such as `FetchLinePart`. Client generators
/// number anonymous variants, and drop those that refer to other schemas.
fn name_variants(schemas: &mut BTreeMap<String, RefOr<Schema>>) {
    let mut named = Vec::new();
    for (union, schema) in schemas.iter_mut() {
        let RefOr::T(Schema::OneOf(one_of)) = schema else {
            continue;
        };
        for variant in &mut one_of.items {
            let Some(tag) = tag_of(variant) else {
                continue;
            };
            let mut name = union.clone();
            for mut word in tag.split('_').map(str::chars) {
                name.extend(word.next().map(|it| it.to_ascii_uppercase()));
                name.extend(word);
            }
            let reference = RefOr::Ref(Ref::from_schema_name(name.clone()));
            named.push((name, std::mem::replace(variant, reference)));
        }
    }
    schemas.extend(named);
}

/// The value of a variant's tag, or else the name of its only field.
fn tag_of(variant: &RefOr<Schema>) -> Option<&str> {
    let fields = match variant {
        RefOr::T(Schema::AllOf(parts)) => return parts.items.iter().find_map(tag_of),
        RefOr::T(Schema::Object(object)) => &object.properties,
        _ => return None,
    };
    let tag = fields.values().find_map(|field| match field {
        RefOr::T(Schema::Object(field)) => match field.enum_values.as_deref()? {
            [tag] => tag.as_str(),
            _ => None,
        },
        _ => None,
    });
    tag.or(fields
        .keys()
        .next()
        .filter(|_| fields.len() == 1)
        .map(String::as_str))
}

/// Declares that each `_ms` field of a request also takes a duration as text.
fn allow_duration_text(request: &mut Object) {
    for (name, field) in &mut request.properties {
        let optional = has_type(field, &Type::Null);
        if let RefOr::T(Schema::Object(field)) = field
            && name.ends_with("_ms")
        {
            let types = [Type::Integer, Type::String].into_iter();
            field.schema_type =
                SchemaType::Array(types.chain(optional.then_some(Type::Null)).collect());
            field.format = None;
            let text = field.description.get_or_insert_default();
            text.push_str(" Milliseconds, or a duration such as `5s`.");
        }
    }
}

/// Client generators take a plain string for text, so raw bodies need a format.
fn declare_binary_bodies(operation: &mut Operation) {
    const RAW: &str = "application/octet-stream";
    let binary = || string().format(Some(SchemaFormat::KnownFormat(KnownFormat::Binary)));
    let request = operation.request_body.as_mut().and_then(inline);
    let responses = operation
        .responses
        .responses
        .values_mut()
        .filter_map(inline);
    let contents = request.map(|it| it.content.get_mut(RAW)).into_iter();
    let contents = contents.chain(responses.map(|it| it.content.get_mut(RAW)));
    for content in contents.flatten().filter_map(inline) {
        content.schema = Some(binary().into());
    }
}

fn inline<T>(item: &mut RefOr<T>) -> Option<&mut T> {
    match item {
        RefOr::T(item) => Some(item),
        RefOr::Ref(_) => None,
    }
}

/// Changes the objects of a schema that allow further fields.
fn each_open_object(schema: &mut RefOr<Schema>, change: fn(&mut Object)) {
    let items = match schema {
        RefOr::T(Schema::Object(object)) if object.additional_properties.is_none() => {
            return change(object);
        }
        RefOr::T(Schema::OneOf(one_of)) => &mut one_of.items,
        RefOr::T(Schema::AllOf(all_of)) => &mut all_of.items,
        _ => return,
    };
    for item in items {
        each_open_object(item, change);
    }
}

/// Declares the `NAME_str` fields that [`to_json`](super::to_json) adds.
fn add_string_fields(object: &mut Object) {
    for name in WIDE_FIELDS {
        if object
            .properties
            .get(*name)
            .is_some_and(|it| has_type(it, &Type::Integer))
        {
            let text = format!("`{name}` as a string, because the number can exceed 2^53.");
            let string = string().description(Some(text));
            object
                .properties
                .insert(format!("{name}{SUFFIX}"), string.into());
        }
    }
}

/// Declares the `FIELD_name` and `FIELD_names` fields that [`annotate`](super::annotate) adds.
fn add_name_fields(object: &mut Object) {
    for field in DID_FIELDS {
        let (suffix, added, text) = match object.properties.get(*field) {
            Some(one) if has_type(one, &Type::String) => {
                let text = format!("The contact name for `{field}`, if that is a contact's DID.");
                ("name", string(), text)
            }
            Some(RefOr::T(Schema::Array(list))) if matches!(&list.items, ArrayItems::RefOrSchema(it) if has_type(it, &Type::String)) =>
            {
                let map = ObjectBuilder::new().additional_properties(Some(string()));
                (
                    "names",
                    map,
                    format!("The names of the contacts in `{field}`, by DID."),
                )
            }
            _ => continue,
        };
        let entry = object.properties.entry(format!("{field}_{suffix}"));
        let mut added = added.description(Some(text)).build();
        entry.or_insert(added.clone().into());
        added.description = Some(format!(
            "The {suffix} that the overlay's owner has published for `{field}`."
        ));
        let entry = object
            .properties
            .entry(format!("{field}_published_{suffix}"));
        entry.or_insert(added.into());
    }
}

fn string() -> ObjectBuilder {
    ObjectBuilder::new().schema_type(Type::String)
}

fn has_type(schema: &RefOr<Schema>, wanted: &Type) -> bool {
    let RefOr::T(Schema::Object(object)) = schema else {
        return false;
    };
    match &object.schema_type {
        SchemaType::Type(kind) => kind == wanted,
        SchemaType::Array(kinds) => kinds.contains(wanted),
        SchemaType::AnyValue => false,
    }
}
