//! Reads the messages of a batch that is to be sent.

use std::fmt;
use std::io::BufRead;

use bytes::Bytes;
use data_encoding::HEXLOWER_PERMISSIVE;
use overlane_delivery::{DeliveryError, HEADERS_MAX_BYTES, Headers, NewMessage, check_headers};
use serde::de::{Error, MapAccess, Unexpected, Visitor};
use serde::{Deserialize, Deserializer};

use crate::cbor::ByteString;
use crate::object::Object;
use crate::{Batch, BatchError, Encoding, batch_of, parse};

/// The messages that a [`BatchRequest`] lists. `template` supplies what they do not set themselves.
///
/// # Errors
/// [`BatchError`]
pub fn from_list(
    body: &[u8],
    encoding: Encoding,
    template: &NewMessage,
) -> Result<Vec<NewMessage>, BatchError> {
    let BatchRequest { messages } = parse(body, encoding)?;
    let messages = messages.0.into_iter();
    batch_of(messages.map(|Object(message)| message.into_message(template.clone())))
}

/// Whether JSON has the form of a [`BatchRequest`], however many messages it lists.
pub fn is_list(json: &[u8]) -> bool {
    matches!(
        parse::<BatchRequest>(json, Encoding::Json),
        Ok(_) | Err(BatchError::TooLarge)
    )
}

/// A copy of `template` for each line of `body`.
///
/// # Errors
/// [`BatchError::TooLarge`]
pub fn from_lines(body: Bytes, template: &NewMessage) -> Result<Vec<NewMessage>, BatchError> {
    batch_of(lines(body).map(|line| {
        let mut message = template.clone();
        message.body = line;
        Ok(message)
    }))
}

/// The lines of a body without their LF or CRLF. They share its buffer.
pub fn lines(mut body: Bytes) -> impl Iterator<Item = Bytes> {
    std::iter::from_fn(move || {
        let length = body.as_ref().skip_until(b'\n').ok().filter(|&it| it > 0)?;
        let mut line = body.split_to(length);
        let ending = usize::from(line.ends_with(b"\n")) + usize::from(line.ends_with(b"\r\n"));
        line.truncate(length - ending);
        Some(line)
    })
}

/// A batch in JSON or CBOR.
#[derive(Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct BatchRequest {
    /// At most 8,192 messages, in order.
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<BatchMessage>))]
    messages: Batch<Object<BatchMessage>>,
}

/// One message of a batch, with either `text` or `hex`. In CBOR it may have a byte string `body` instead.
#[derive(Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct BatchMessage {
    /// The body as text.
    text: Option<String>,
    /// The body in hexadecimal.
    hex: Option<String>,
    #[cfg_attr(feature = "openapi", schema(ignore))]
    body: Option<ByteString>,
    /// Its idempotency key.
    key: Option<String>,
    /// Its headers, besides those of the request.
    #[cfg_attr(feature = "openapi", schema(value_type = Option<std::collections::HashMap<String, String>>))]
    headers: Option<HeaderObject>,
    /// Overrides the namespace of the request.
    namespace: Option<String>,
}

impl BatchMessage {
    fn into_message(self, mut message: NewMessage) -> Result<NewMessage, BatchError> {
        message.body = match (self.text, self.hex, self.body) {
            (Some(text), None, None) => text.into(),
            (None, Some(hex), None) => HEXLOWER_PERMISSIVE
                .decode(hex.as_bytes())
                .map_err(|_| BatchError::NotHex)?
                .into(),
            (None, None, Some(ByteString(body))) => body,
            _ => {
                return Err(BatchError::Malformed(
                    "each message needs either \"text\" or \"hex\", or in CBOR \"body\"".to_owned(),
                ));
            }
        };
        message.key = self.key;
        message
            .headers
            .extend(self.headers.into_iter().flat_map(|it| it.0));
        message.namespace = self
            .namespace
            .map_or(message.namespace, |name| name.trim().to_owned());
        Ok(message)
    }
}

/// Adds a header, and fails as soon as there are too many.
///
/// # Errors
/// [`DeliveryError`]
pub fn add_header(
    headers: &mut Headers,
    name: &str,
    value: Option<&str>,
) -> Result<(), DeliveryError> {
    let reason = match value {
        None => "write it as NAME=VALUE",
        Some(_) if headers.contains_key(name) => "it is given twice",
        Some(value) => {
            headers.insert(name.to_owned(), value.to_owned());
            return match headers.len() > HEADERS_MAX_BYTES {
                true => check_headers(headers),
                false => Ok(()),
            };
        }
    };
    let name = name.chars().take(64).collect();
    Err(DeliveryError::BadHeader { name, reason })
}

/// The headers of one message in a batch. Unlike a map, it takes bounded memory.
struct HeaderObject(Headers);

impl<'de> Visitor<'de> for HeaderObject {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object of header names and text values")
    }

    // The default would quote the string in full.
    fn visit_str<E: Error>(self, _: &str) -> Result<Self, E> {
        Err(E::invalid_type(Unexpected::Other("string"), &self))
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some((name, value)) = map.next_entry::<String, String>()? {
            add_header(&mut self.0, &name, Some(&value)).map_err(A::Error::custom)?;
        }
        check_headers(&self.0).map_err(A::Error::custom)?;
        Ok(self)
    }
}

impl<'de> Deserialize<'de> for HeaderObject {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self(Headers::new()))
    }
}
