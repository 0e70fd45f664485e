//! Describes one operation in OpenAPI, from the types and the `#[openapi(…)]` attribute of its declaration.

use axum::body::Body;
use axum::extract::{Query, Request};
use axum::http::HeaderMap;
use utoipa::openapi::path::{Operation, Parameter, ParameterBuilder, ParameterIn};
use utoipa::openapi::request_body::RequestBody;
use utoipa::openapi::schema::{KnownFormat, ObjectBuilder, Schema, SchemaFormat, Type};
use utoipa::openapi::security::SecurityRequirement;
use utoipa::openapi::{Content, Ref, RefOr, Required, Response};
use utoipa::{IntoParams, PartialSchema, ToSchema};

use crate::api::caller::Caller;
use crate::api::delivery::headers::WithHeaders;
use crate::api::error::REFUSED_WITH;
use crate::api::extract::{Deferred, InPath, List, RawBody};
use crate::api::format::Format;
use crate::api::json::Json;
use crate::api::reply::{JsonLines, JsonOrCbor, Written};
use crate::api::route::{BodyKind, Callers, Route};
use crate::api::send_buffer::Shrink;

const JSON: &str = "application/json";
const CBOR: &str = "application/cbor";
const RAW: &str = "application/octet-stream";

pub(super) type Schemas = Vec<(String, RefOr<Schema>)>;

/// The media types of a body, each with its schema.
type Media = Vec<(&'static str, RefOr<Schema>)>;

/// What the document says about one operation. The methods from `reply` on are those of `#[openapi(…)]`.
#[derive(Default)]
pub(in crate::api) struct Description {
    operation: Operation,
    parameters: Vec<Parameter>,
    segment: Option<&'static str>,
    request: Media,
    success: &'static str,
    reply: Media,
    schemas: Schemas,
}

impl Description {
    /// The handler's name is the operation's id. The first paragraph of `doc` is its summary.
    pub(in crate::api) fn new(handler: &str, doc: &[&str]) -> Self {
        let lines: Vec<_> = doc.iter().map(|line| line.trim()).collect();
        let text = lines.join("\n");
        let mut paragraphs = text.splitn(2, "\n\n").map(str::to_owned);
        let mut operation = Operation::new();
        operation.summary = paragraphs.next();
        operation.description = paragraphs.next();
        operation.operation_id = handler.rsplit("::").next().map(|id| id.trim().to_owned());
        Self {
            operation,
            success: "success",
            ..Self::default()
        }
    }

    pub(in crate::api) fn with<I: DescribedInput>(self) -> Self {
        I::describe(self)
    }

    pub(in crate::api) fn returns<O: DescribedOutput>(self) -> Self {
        O::describe(self)
    }

    /// What a successful reply means.
    pub(in crate::api) fn reply(self, success: &'static str) -> Self {
        Self { success, ..self }
    }

    /// The media type of a reply that is not JSON.
    pub(in crate::api) fn media_type(mut self, media_type: &'static str) -> Self {
        self.reply[0].0 = media_type;
        self
    }

    /// A further media type of the reply.
    pub(in crate::api) fn also<T: ToSchema>(mut self, media_type: &'static str) -> Self {
        let schema = self.schema::<T>();
        self.reply.push((media_type, schema));
        self
    }

    /// A further status, which has no body.
    pub(in crate::api) fn status(mut self, status: u16, meaning: &str) -> Self {
        let responses = &mut self.operation.responses.responses;
        responses.insert(status.to_string(), RefOr::T(Response::new(meaning)));
        self
    }

    /// The JSON body of a request that the handler parses itself.
    pub(in crate::api) fn json_body<T: ToSchema>(self) -> Self {
        self.accepts::<T>(JSON)
    }

    /// The meaning of the path's variable segment.
    pub(in crate::api) fn in_path(mut self, meaning: &'static str) -> Self {
        self.segment = Some(meaning);
        self
    }

    /// The meaning of the repeatable parameter `header`.
    pub(in crate::api) fn headers(mut self, meaning: &str) -> Self {
        let header = parameter("header", ParameterIn::Query, meaning);
        let schema = Vec::<String>::schema();
        self.parameters.push(header.schema(Some(schema)).build());
        self
    }

    /// The meaning of the header `Idempotency-Key`.
    pub(in crate::api) fn key(mut self, meaning: &str) -> Self {
        let key = parameter("Idempotency-Key", ParameterIn::Header, meaning);
        self.parameters.push(key.build());
        self
    }

    fn accepts<T: ToSchema>(mut self, media_type: &'static str) -> Self {
        let schema = self.schema::<T>();
        self.request.push((media_type, schema));
        self
    }

    /// Adds the schemas that `T` needs, and returns a reference to its own.
    fn schema<T: ToSchema>(&mut self) -> RefOr<Schema> {
        let name = T::name();
        if matches!(&*name, "String" | "Value") {
            return T::schema();
        }
        self.schemas.push((name.to_string(), T::schema()));
        T::schemas(&mut self.schemas);
        Ref::from_schema_name(name).into()
    }

    /// Adds what the route's options imply, and moves the schemas that the operation needs into `schemas`.
    pub(super) fn finish(mut self, route: &Route, schemas: &mut Schemas) -> Operation {
        if let Some(name) = route.path.split(['{', '}']).nth(1) {
            let meaning = self.segment.expect("this path needs `in_path`");
            let segment = parameter(name, ParameterIn::Path, meaning).required(Required::True);
            self.parameters.insert(0, segment.build());
        }
        if !matches!(route.body, BodyKind::Fields | BodyKind::Batch) {
            self = self.accepts::<String>(RAW);
        }
        schemas.append(&mut self.schemas);
        let mut operation = self.operation;
        if !self.parameters.is_empty() {
            operation.parameters = Some(self.parameters.into_iter().map(RefOr::T).collect());
        }
        if !self.request.is_empty() {
            let mut body = RequestBody::new();
            body.content = contents(self.request).collect();
            body.required = Some(Required::True);
            operation.request_body = Some(RefOr::T(body));
        }
        let responses = &mut operation.responses.responses;
        responses.insert("200".to_owned(), response(self.success, self.reply));
        for status in REFUSED_WITH {
            let refusal = vec![(JSON, Ref::from_schema_name("Refusal").into())];
            let refusal = response("an error, with its stable code", refusal);
            responses.insert(status.as_str().to_owned(), refusal);
        }
        if route.callers == Callers::Browsers {
            operation.security = Some(vec![SecurityRequirement::default()]);
        }
        operation
    }
}

fn parameter(name: &str, location: ParameterIn, meaning: &str) -> ParameterBuilder {
    ParameterBuilder::new()
        .name(name)
        .parameter_in(location)
        .description(Some(meaning))
        .required(Required::False)
        .schema(Some(String::schema()))
}

fn response(meaning: &str, media: Media) -> RefOr<Response> {
    let mut response = Response::new(meaning);
    response.content = contents(media).collect();
    RefOr::T(response)
}

fn contents(media: Media) -> impl Iterator<Item = (String, RefOr<Content>)> {
    media.into_iter().map(|(media_type, mut schema)| {
        // Client generators take a plain string for text, so raw bodies need a format.
        if media_type == RAW {
            let format = SchemaFormat::KnownFormat(KnownFormat::Binary);
            let string = ObjectBuilder::new().schema_type(Type::String);
            schema = string.format(Some(format)).into();
        }
        (media_type.to_owned(), RefOr::T(Content::new(Some(schema))))
    })
}

/// An argument of a handler. Most add nothing to the document.
pub(in crate::api) trait DescribedInput {
    fn describe(description: Description) -> Description {
        description
    }
}

impl DescribedInput for Body {}
impl DescribedInput for Caller {}
impl DescribedInput for Format {}
impl DescribedInput for HeaderMap {}
impl DescribedInput for InPath {}
impl DescribedInput for Option<Shrink> {}
impl DescribedInput for RawBody {}
impl DescribedInput for Request {}

impl<T: ToSchema> DescribedInput for Json<T> {
    fn describe(description: Description) -> Description {
        description.accepts::<T>(JSON)
    }
}

impl<T: ToSchema> DescribedInput for List<T> {
    fn describe(description: Description) -> Description {
        let text = description.accepts::<String>("text/plain");
        text.accepts::<T>(JSON).accepts::<T>(CBOR)
    }
}

impl<T: IntoParams> DescribedInput for Query<T> {
    fn describe(mut description: Description) -> Description {
        description.parameters.extend(T::into_params(|| None));
        description
    }
}

impl<T: IntoParams> DescribedInput for WithHeaders<T> {
    fn describe(description: Description) -> Description {
        description.with::<Query<T>>()
    }
}

impl<I: DescribedInput> DescribedInput for Deferred<I> {
    fn describe(description: Description) -> Description {
        description.with::<I>()
    }
}

/// A kind of reply.
pub(in crate::api) trait DescribedOutput {
    fn describe(description: Description) -> Description;
}

impl<T: ToSchema> DescribedOutput for Json<T> {
    fn describe(description: Description) -> Description {
        description.also::<T>(JSON)
    }
}

impl<T: ToSchema> DescribedOutput for Written<T> {
    fn describe(description: Description) -> Description {
        description.also::<T>(JSON)
    }
}

impl<T: ToSchema> DescribedOutput for JsonLines<T> {
    fn describe(description: Description) -> Description {
        description.also::<T>("application/x-ndjson")
    }
}

impl<T: ToSchema> DescribedOutput for JsonOrCbor<T> {
    fn describe(description: Description) -> Description {
        description.also::<T>(JSON).also::<T>(CBOR)
    }
}
