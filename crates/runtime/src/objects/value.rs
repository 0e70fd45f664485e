//! Encodes values that contain references. Each reference is `{"$ref": index}`, an index into the body's slots.

use std::any::type_name;
use std::cell::RefCell;

use ciborium::Value;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use super::Remote;
use crate::refs::{Ref, TakenBack};

/// A value that is one reference and nothing else.
pub(super) const ONE_REFERENCE: &[u8] = b"\xa1\x64$ref\x00";

/// The deepest nesting of a received value. It bounds the decoder's stack.
const DEPTH_MAX: usize = 64;

const OUTSIDE: &str = "a Remote can only be an argument or a result of a call";

pub(super) type Slots = Vec<Result<Ref, TakenBack>>;

tokio::task_local! {
    /// The slots of the value that is being encoded or decoded. Serde passes no context.
    static SLOTS: RefCell<Slots>;
    /// Set while a result that cannot be encoded is dropped, which is the only way to find all its objects.
    static UNSENT: ();
}

#[derive(Debug)]
pub(super) struct Encoded {
    pub(super) bytes: Vec<u8>,
    pub(super) refs: Vec<Ref>,
}

#[derive(Serialize, Deserialize)]
#[serde(expecting = "a reference")]
struct Slot {
    #[serde(rename = "$ref")]
    index: usize,
}

/// A tuple gets a four-byte length, by which an owner tells several arguments from one list.
pub(super) fn encode_arguments<A: Serialize>(arguments: &A) -> Result<Encoded, String> {
    let mut encoded = encode(arguments)?;
    // Serde passes tuples and arrays alike, so only the type shows the difference.
    if let Some(&head @ 0x82..=0x97) = encoded.bytes.first()
        && type_name::<A>().trim_start_matches('&').starts_with('(')
    {
        encoded.bytes.splice(..1, [0x9a, 0, 0, 0, head - 0x80]);
    }
    Ok(encoded)
}

pub(super) fn encode_result(result: impl Serialize) -> Result<Encoded, String> {
    encode(&result).inspect_err(|_| UNSENT.sync_scope((), || drop(result)))
}

impl Drop for Remote {
    fn drop(&mut self) {
        let _ = UNSENT.try_with(|()| self.reference().set_new(false));
    }
}

fn encode(value: &impl Serialize) -> Result<Encoded, String> {
    SLOTS.sync_scope(RefCell::default(), || {
        let mut bytes = Vec::new();
        ciborium::into_writer(value, &mut bytes).map_err(|error| match error {
            ciborium::ser::Error::Value(message) => message,
            ciborium::ser::Error::Io(error) => error.to_string(),
        })?;
        Ok(Encoded {
            bytes,
            refs: SLOTS.with(RefCell::take).into_iter().flatten().collect(),
        })
    })
}

/// Serde buffers the content of an untagged enum, and then accepts an integer for a float, and an address as text.
/// JavaScript cannot tell 20 from 20.0.
#[derive(Deserialize)]
#[serde(untagged)]
enum Lenient<T> {
    Value(T),
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8], slots: Slots) -> Result<T, String> {
    decode_exactly(bytes, slots.clone()).or_else(|error| {
        decode_exactly(bytes, slots.clone())
            .or_else(|_| {
                let mut value = decode_exactly(bytes, Slots::new())?;
                list_bytes(&mut value);
                decode_exactly(&encode(&value)?.bytes, slots)
            })
            .map(|Lenient::Value(value)| value)
            .map_err(|_| error)
    })
}

/// Turns byte strings into lists, which [`Lenient`] needs for a `Vec<u8>`.
fn list_bytes(value: &mut Value) {
    match value {
        Value::Bytes(bytes) => *value = Value::Array(bytes.drain(..).map(Value::from).collect()),
        Value::Array(items) => items.iter_mut().for_each(list_bytes),
        Value::Map(entries) => entries
            .iter_mut()
            .flat_map(|(key, item)| [key, item])
            .for_each(list_bytes),
        _ => {}
    }
}

fn decode_exactly<T: DeserializeOwned>(mut bytes: &[u8], slots: Slots) -> Result<T, String> {
    use ciborium::de::{Error, from_reader_with_recursion_limit};
    match SLOTS.sync_scope(RefCell::new(slots), || {
        from_reader_with_recursion_limit(&mut bytes, DEPTH_MAX)
    }) {
        Ok(value) if bytes.is_empty() => Ok(value),
        Ok(_) => Err("there are more values than expected".to_owned()),
        Err(Error::Semantic(_, message)) => Err(message),
        Err(Error::RecursionLimitExceeded) => {
            Err(format!("values are nested more than {DEPTH_MAX} deep"))
        }
        Err(Error::Io(_) | Error::Syntax(_)) => Err("invalid CBOR".to_owned()),
    }
}

impl Serialize for Remote {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let index = SLOTS.try_with(|slots| {
            let mut slots = slots.borrow_mut();
            slots.push(Ok(self
                .reference()
                .object()
                .unwrap_or_else(|| self.reference().clone())));
            slots.len() - 1
        });
        Slot {
            index: index.map_err(|_| ser::Error::custom(OUTSIDE))?,
        }
        .serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Remote {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Slot { index } = Slot::deserialize(deserializer)?;
        match SLOTS.try_with(|slots| slots.borrow().get(index).cloned()) {
            Ok(Some(Ok(reference))) => Ok(reference.into()),
            Ok(Some(Err(cause))) => Err(de::Error::custom(format!(
                "a reference was hard-revoked: {cause}"
            ))),
            Ok(None) => Err(de::Error::custom(format!(
                "the message has no reference {index}"
            ))),
            Err(_) => Err(de::Error::custom(OUTSIDE)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes<A: Serialize>(arguments: &A) -> Vec<u8> {
        encode_arguments(arguments).unwrap().bytes
    }

    /// Rust does not guarantee the text of `type_name`, so a new compiler could change these bytes.
    #[test]
    fn golden_only_a_tuple_is_marked_as_several_arguments() {
        #[derive(Serialize)]
        struct Pair(u8, u8);

        let several = [0x9a, 0, 0, 0, 2, 1, 2];
        assert_eq!(bytes(&(1, 2)), several);
        assert_eq!(bytes::<&(u8, u8)>(&&(1, 2)), several);
        assert_eq!(bytes::<&&(u8, u8)>(&&&(1, 2)), several);

        let list = [0x82, 1, 2];
        assert_eq!(bytes(&[1, 2]), list);
        assert_eq!(bytes(&vec![1, 2]), list);
        assert_eq!(bytes(&[1, 2].as_slice()), list);
        assert_eq!(bytes(&Pair(1, 2)), list);
        assert_eq!(bytes(&Some((1, 2))), list);

        assert_eq!(bytes(&[(1, 2), (3, 4)]), [0x82, 0x82, 1, 2, 0x82, 3, 4]);
        assert_eq!(bytes(&(1,)), [0x81, 1]);
        assert_eq!(bytes(&()), [0xf6]);
    }
}
