//! Decodes request bodies by their content type. A body that might be misread is refused by name.

use std::borrow::Cow;
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::header::{CONTENT_ENCODING, CONTENT_TYPE, EXPECT, TRANSFER_ENCODING};
use axum::http::{HeaderMap, HeaderName};
use futures_util::{StreamExt, stream};
pub(super) use overlane_batch::cbor::ByteString;
use overlane_os::text::LineDecoder;
use tokio::time::timeout;

use super::error::ApiError;
use super::route::BodyKind;

pub(super) const CBOR: &str = "application/cbor";

const MULTIPART: &str = "multipart/form-data";

/// The content type of lines that are sent as they are: without a byte-order mark, and in any encoding.
pub(super) const VERBATIM_LINES: &str = "application/x-lines";

/// How long a refused request may pause before its connection is closed.
const DISCARD_IDLE: Duration = Duration::from_secs(1);

/// Codings that leave the body as it is. Some clients name a character set in `Content-Encoding`.
const PLAIN_CODINGS: [&str; 8] = [
    "", "chunked", "identity", "none", "binary", "utf-8", "utf8", "us-ascii",
];

/// The first bytes of compressed files.
const COMPRESSED: [(&[u8], &str); 4] = [
    (b"\x1f\x8b\x08", "gzip"),
    (b"\x28\xb5\x2f\xfd", "zstd"),
    (b"\xfd7zXZ\x00", "xz"),
    (b"PK\x03\x04", "zip"),
];

pub(super) fn unsupported(cause: impl Into<String>) -> ApiError {
    ApiError::UnsupportedBody {
        cause: cause.into(),
    }
}

/// A header as text, or nothing.
fn header<'h>(headers: &'h HeaderMap, name: &HeaderName) -> &'h str {
    let value = headers.get(name).and_then(|it| it.to_str().ok());
    value.unwrap_or_default()
}

/// The media type in lower case, without its parameters. Empty if there is none.
pub(super) fn media_type(headers: &HeaderMap) -> String {
    let essence = header(headers, &CONTENT_TYPE).split(';').next();
    essence.unwrap_or_default().trim().to_ascii_lowercase()
}

fn charset(headers: &HeaderMap) -> Option<String> {
    let mut parameters = header(headers, &CONTENT_TYPE).split(';').skip(1);
    parameters.find_map(|parameter| {
        let (name, value) = parameter.split_once('=')?;
        let value = || value.trim().trim_matches('"').to_ascii_lowercase();
        name.trim().eq_ignore_ascii_case("charset").then(value)
    })
}

/// Refuses a message that lacks the compression that it declares, which its receiver would fail to undo.
async fn check_compression(request: &mut Request) -> Result<(), ApiError> {
    let declared = header(request.headers(), &CONTENT_ENCODING);
    let known = COMPRESSED
        .iter()
        .find(|(_, name)| declared.eq_ignore_ascii_case(name));
    let Some(&(magic, format)) = known else {
        return Ok(());
    };
    // Reading the body answers this header.
    request.headers_mut().remove(EXPECT);
    let mut rest = std::mem::take(request.body_mut()).into_data_stream().fuse();
    let mut start = Vec::new();
    while start.len() < magic.len()
        && let Some(chunk) = rest.next().await
    {
        let chunk = chunk.map_err(|error| ApiError::BadRequest {
            cause: error.to_string(),
        })?;
        start.extend_from_slice(&chunk);
    }
    // A zstd stream may begin with a skippable frame.
    let is_compressed =
        start.starts_with(magic) || matches!(start[..], [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..]);
    *request.body_mut() = Body::from_stream(stream::iter([Ok(Bytes::from(start))]).chain(rest));
    match is_compressed {
        true => Ok(()),
        false => Err(unsupported(format!(
            "the body is not {format}, as its Content-Encoding says: compress it, or omit the header"
        ))),
    }
}

/// Refuses the wrappings that no route removes. A single message keeps its compression.
pub(super) async fn check_wrapping(request: &mut Request, kind: BodyKind) -> Result<(), ApiError> {
    let is_message = matches!(kind, BodyKind::Message | BodyKind::Reply);
    if is_message {
        check_compression(request).await?;
    } else if request.body().is_end_stream() {
        return Ok(());
    }
    let headers = request.headers();
    let content = (!is_message).then_some(CONTENT_ENCODING);
    for name in content.into_iter().chain([TRANSFER_ENCODING]) {
        for value in headers.get_all(&name) {
            let value = String::from_utf8_lossy(value.as_bytes());
            let is_plain = |it: &str| {
                PLAIN_CODINGS
                    .iter()
                    .any(|plain| it.eq_ignore_ascii_case(plain))
            };
            if !value.split(',').map(str::trim).all(is_plain) {
                return Err(unsupported(format!(
                    "the node does not decode {name} \"{value:.64}\": send the body unencoded, or post it to /v1/messages as one message"
                )));
            }
        }
    }
    let start = header(headers, &CONTENT_TYPE).get(..MULTIPART.len());
    match start.is_some_and(|start| start.eq_ignore_ascii_case(MULTIPART)) {
        true => Err(unsupported(
            "the node does not read multipart/form-data: send the content itself as the body, as `curl --data-binary @FILE` does",
        )),
        false => Ok(()),
    }
}

/// Reads the rest of a refused request. A client that is cut off while it sends misses the error.
pub(super) async fn discard(body: Body) {
    let mut chunks = body.into_data_stream();
    while let Ok(Some(Ok(_))) = timeout(DISCARD_IDLE, chunks.next()).await {}
}

/// A body by its content type. JSON and text have no byte-order mark, and are not UTF-16.
pub(super) enum Content {
    Json(Bytes),
    Cbor(Bytes),
    /// Lines or words, which may be binary.
    Text(Bytes),
}

impl Content {
    pub(super) fn read(headers: &HeaderMap, body: Bytes) -> Result<Self, ApiError> {
        let kind = media_type(headers);
        if kind == VERBATIM_LINES {
            return Ok(Self::Text(body));
        }
        if kind == CBOR || kind.ends_with("+cbor") {
            return Ok(Self::Cbor(body));
        }
        if let Some((_, format)) = COMPRESSED.iter().find(|it| body.starts_with(it.0)) {
            return Err(unsupported(format!(
                "the body is compressed with {format}: decompress it first"
            )));
        }
        let decoded = LineDecoder::new(&body, charset(headers).as_deref()).decode(&body, true);
        let body = match decoded.map_err(|cause| unsupported(format!("the body {cause}")))? {
            Cow::Borrowed(part) => body.slice_ref(part),
            Cow::Owned(converted) => converted.into(),
        };
        if matches!(&*kind, "application/json" | "text/json") || kind.ends_with("+json") {
            return match str::from_utf8(&body) {
                Ok(_) => Ok(Self::Json(body)),
                Err(error) => Err(ApiError::BadRequest {
                    cause: format!(
                        "JSON must be UTF-8, and byte {} is not",
                        error.valid_up_to() + 1
                    ),
                }),
            };
        }
        let may_be_binary = kind.starts_with("text/")
            || matches!(
                &*kind,
                "" | "application/octet-stream" | "application/x-www-form-urlencoded"
            );
        match may_be_binary || str::from_utf8(&body).is_ok() {
            true => Ok(Self::Text(body)),
            false => Err(unsupported(format!(
                "the node does not read {kind:.64}: send text/plain, application/json or {CBOR}"
            ))),
        }
    }
}
