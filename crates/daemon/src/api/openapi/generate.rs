//! Generates the OpenAPI document from the declared operations, and compares it with the committed one.

use std::collections::BTreeMap;

use axum::http::Method;
use ciborium::Value;
use utoipa::openapi::schema::{ArrayItems, Object, ObjectBuilder, Schema, SchemaType, Type};
use utoipa::openapi::{HttpMethod, OpenApi as Document, Ref, RefOr};
use utoipa::{OpenApi, PartialSchema, ToSchema};

use super::DOCUMENT;
use crate::api::contact_names::FIELDS as DID_FIELDS;
use crate::api::duration::Period;
use crate::api::json::{SUFFIX, WIDE_FIELDS};
use crate::api::operations::{ROUTES, descriptions};
use crate::api::types::{EventLine, Refusal, UploadLine, UploadRequest};

#[test]
fn openapi_document_matches_the_operations() {
    let mut document = Value::serialized(&generate()).unwrap();
    put_json_first(&mut document);
    let text = serde_json::to_string_pretty(&document).unwrap() + "\n";
    if std::env::var_os("OVERLANE_WRITE_OPENAPI").is_some() {
        std::fs::write(concat!(env!("CARGO_MANIFEST_DIR"), "/openapi.json"), text).unwrap();
        return;
    }
    assert!(
        text.lines().eq(DOCUMENT.lines()),
        "crates/daemon/openapi.json is out of date; run `OVERLANE_WRITE_OPENAPI=1 cargo test --lib openapi_document`"
    );
}

fn generate() -> Document {
    let mut document = ApiDoc::openapi();
    let mut schemas = Vec::new();
    for (route, description) in ROUTES.iter().zip(descriptions()) {
        let method = match *route.method {
            Method::GET => HttpMethod::Get,
            Method::POST => HttpMethod::Post,
            Method::PUT => HttpMethod::Put,
            Method::DELETE => HttpMethod::Delete,
            _ => panic!("{} has a method that the API does not use", route.path),
        };
        let paths = &mut document.paths;
        let earlier = paths.get_path_operation(route.path, method.clone());
        assert!(earlier.is_none(), "{} is declared twice", route.path);
        let operation = description.finish(route, &mut schemas);
        paths.add_path_operation(route.path, vec![method], operation);
    }
    let components = document.components.get_or_insert_default();
    components.schemas.extend(schemas);
    complete(document)
}

impl PartialSchema for Period {
    fn schema() -> RefOr<Schema> {
        let types = SchemaType::Array(vec![Type::String, Type::Number]);
        let schema = ObjectBuilder::new().schema_type(types);
        schema
            .description(Some("A duration such as `5s`, or seconds."))
            .into()
    }
}

impl ToSchema for Period {}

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
struct ApiDoc;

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

/// Several client generators label their JSON with a request's first type, and the document's model sorts CBOR first.
fn put_json_first(value: &mut Value) {
    if let Value::Map(entries) = value {
        entries.sort_by_key(|(key, _)| key.as_text() != Some("application/json"));
        for (_, inner) in entries {
            put_json_first(inner);
        }
    }
}

/// Adds what the derived schemas cannot express.
fn complete(mut document: Document) -> Document {
    let components = document.components.iter_mut();
    for (name, schema) in components.flat_map(|components| &mut components.schemas) {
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
                name.extend(word.next().map(|first| first.to_ascii_uppercase()));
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

/// Declares the `NAME_str` fields that [`to_json`](crate::api::to_json) adds.
fn add_string_fields(object: &mut Object) {
    for name in WIDE_FIELDS {
        if object
            .properties
            .get(*name)
            .is_some_and(|field| has_type(field, &Type::Integer))
        {
            let text = format!("`{name}` as a string, because the number can exceed 2^53.");
            let string = string().description(Some(text));
            object
                .properties
                .insert(format!("{name}{SUFFIX}"), string.into());
        }
    }
}

/// Declares the `FIELD_name` and `FIELD_names` fields that [`annotate`](crate::api::annotate) adds.
fn add_name_fields(object: &mut Object) {
    for field in DID_FIELDS {
        let (suffix, added, text) = match object.properties.get(*field) {
            Some(one) if has_type(one, &Type::String) => {
                let text = format!("The contact name for `{field}`, if that is a contact's DID.");
                ("name", string(), text)
            }
            Some(RefOr::T(Schema::Array(list))) if matches!(&list.items, ArrayItems::RefOrSchema(item) if has_type(item, &Type::String)) =>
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
