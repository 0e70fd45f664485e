//! The OpenAPI document, made from what is answered.

use utoipa::OpenApi;
use utoipa::openapi::schema::{ArrayItems, Object, ObjectBuilder, Schema, SchemaType, Type};
use utoipa::openapi::{OpenApi as Document, RefOr};

use super::contact_names::FIELDS as DID_FIELDS;
use super::json::{SUFFIX, WIDE_FIELDS};
use super::types::{EventLine, Refusal, UploadLine, UploadRequest};

/// The head of the document; paths and what they take come with the routes.
#[derive(OpenApi)]
#[openapi(
    info(
        title = "Overlane local API",
        description = "A JSON API over HTTP. The node serves it on the Unix socket in its home directory \
             and, if `api.listen` is set, on a loopback TCP port. Every TCP request must send \
             `Authorization: Bearer TOKEN`, with the token from the file `api.token` in the home \
             directory.",
        license(name = "MIT OR Apache-2.0")
    ),
    components(schemas(Refusal, EventLine, UploadRequest, UploadLine)),
    modifiers(&Bearer),
    security(("token" = []))
)]
pub(super) struct ApiDoc;

/// The token of TCP.
struct Bearer;

impl utoipa::Modify for Bearer {
    fn modify(&self, document: &mut Document) {
        use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityScheme};
        let bearer = SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer));
        let components = document.components.get_or_insert_default();
        components.add_security_scheme("token", bearer);
    }
}

/// Adds what the route annotations cannot express.
pub(super) fn complete(mut document: Document) -> Document {
    let components = document.components.iter_mut();
    for (name, schema) in components.flat_map(|it| &mut it.schemas) {
        each_open_object(schema, add_string_fields);
        if !name.ends_with("Request") {
            each_open_object(schema, add_name_fields);
        }
    }
    document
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
        entry.or_insert(added.description(Some(text)).into());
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
