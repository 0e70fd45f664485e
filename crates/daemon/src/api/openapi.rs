//! The OpenAPI document, made from what is answered.

use std::collections::BTreeMap;

use utoipa::openapi::schema::{ObjectBuilder, Schema, SchemaType, Type};
use utoipa::openapi::{ContentBuilder, OpenApi as Document, Ref, RefOr, Response, ResponseBuilder};
use utoipa::{IntoResponses, OpenApi};

use super::error::REFUSED_WITH;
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

/// Returns the OpenAPI document of the local API.
pub fn openapi() -> Document {
    let mut document = super::server::routes().into_openapi();
    document.merge(super::server::pages().into_openapi());
    let components = document.components.iter_mut();
    components
        .flat_map(|it| it.schemas.values_mut())
        .for_each(add_string_fields);
    document
}

/// Declares the `NAME_str` fields that [`to_json`](super::to_json) adds.
fn add_string_fields(schema: &mut RefOr<Schema>) {
    match schema {
        RefOr::T(Schema::Object(object)) if object.additional_properties.is_none() => {
            for name in WIDE_FIELDS {
                if object.properties.get(*name).is_some_and(is_integer) {
                    let text = format!("`{name}` as a string, because the number can exceed 2^53.");
                    let string = ObjectBuilder::new()
                        .schema_type(Type::String)
                        .description(Some(text));
                    object
                        .properties
                        .insert(format!("{name}{SUFFIX}"), string.into());
                }
            }
        }
        RefOr::T(Schema::OneOf(one_of)) => one_of.items.iter_mut().for_each(add_string_fields),
        RefOr::T(Schema::AllOf(all_of)) => all_of.items.iter_mut().for_each(add_string_fields),
        _ => {}
    }
}

fn is_integer(schema: &RefOr<Schema>) -> bool {
    let RefOr::T(Schema::Object(object)) = schema else {
        return false;
    };
    match &object.schema_type {
        SchemaType::Type(kind) => *kind == Type::Integer,
        SchemaType::Array(kinds) => kinds.contains(&Type::Integer),
        SchemaType::AnyValue => false,
    }
}

/// What every path may answer instead.
pub(super) struct Refused;

impl IntoResponses for Refused {
    fn responses() -> BTreeMap<String, RefOr<Response>> {
        let refusal = || {
            let content = ContentBuilder::new().schema(Some(Ref::from_schema_name("Refusal")));
            ResponseBuilder::new()
                .description("an error, with its stable code")
                .content("application/json", content.build())
                .build()
        };
        let status = REFUSED_WITH.iter().map(|status| status.as_str().to_owned());
        status.map(|status| (status, RefOr::T(refusal()))).collect()
    }
}
