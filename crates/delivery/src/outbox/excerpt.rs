//! Reads the beginnings of sent messages, by which a person tells them apart.

use super::backlog::Stretch;
use super::{Outbox, shared};
use crate::MessageId;
use crate::id::ConversationId;
use crate::machine::Context;
use crate::rows::Stored;
use crate::wire::{Record, split_label};

/// The most bytes of a body in an [`Excerpt`].
const EXCERPT_MAX_BYTES: usize = 256;

/// A sent message whose body is still here, because it is pending or can be retried.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Excerpt {
    /// When the outbox accepted it, in Unix milliseconds.
    pub accepted_ms: u64,
    /// The size of its body.
    pub bytes: u64,
    /// Its file name, if it has one.
    pub file_name: Option<String>,
    /// Up to 256 bytes from the start of its body, if they are UTF-8.
    pub text: Option<String>,
}

/// The start of a body as text, without a character that the cut has split.
fn beginning(body: &[u8]) -> Option<String> {
    let start = body.get(..EXCERPT_MAX_BYTES).unwrap_or(body);
    let valid = match str::from_utf8(start) {
        Err(error) if error.error_len().is_none() && start.len() < body.len() => {
            error.valid_up_to()
        }
        Err(_) => return None,
        Ok(_) => start.len(),
    };
    Some(str::from_utf8(start.get(..valid)?).ok()?.to_owned())
}

impl Stretch {
    fn first_record(&self, offset: u64) -> Option<&Record> {
        let mut records = self.page.records.iter();
        records.find(|record| record.offset == offset && record.part == 0 && !record.is_call())
    }
}

impl Outbox {
    /// One entry for each id: `None` if the body is gone, and for a request or a reply.
    pub(crate) fn excerpts(
        &self,
        cx: &mut Context,
        ids: &[MessageId],
    ) -> Stored<Vec<Option<Excerpt>>> {
        let mut excerpts = Vec::with_capacity(ids.len());
        // Listed messages are neighbours, so most share the page of the previous one.
        let mut latest: Option<(ConversationId, Stretch)> = None;
        for id in ids {
            let is_loaded = latest.as_ref().is_some_and(|(conversation, stretch)| {
                *conversation == id.conversation && stretch.first_record(id.offset).is_some()
            });
            if !is_loaded {
                let stretch = self.stretch(cx, id.conversation, id.offset)?;
                latest = stretch.map(|stretch| (id.conversation, stretch));
            }
            let found = latest
                .as_ref()
                .and_then(|(_, stretch)| Some((&stretch.page, stretch.first_record(id.offset)?)));
            let Some((page, first)) = found else {
                excerpts.push(None);
                continue;
            };
            let body = match page.shared {
                Some(body) if first.is_stub() => shared::part(cx, body, 0)?,
                _ => first.body.clone(),
            };
            let (_, file_name) = split_label(&first.namespace);
            excerpts.push(Some(Excerpt {
                accepted_ms: cx.clock.to_wall_ms(page.accepted),
                bytes: first.total_bytes.into(),
                file_name: file_name.map(|name| String::from_utf8_lossy(name).into_owned()),
                text: beginning(&body),
            }));
        }
        Ok(excerpts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_keeps_whole_characters_and_binary_has_no_text() {
        let text = "€".repeat(100);
        assert_eq!(beginning(text.as_bytes()), Some("€".repeat(85)));
        assert_eq!(beginning(b"").as_deref(), Some(""));
        assert_eq!(beginning(b"a\xff"), None);
        assert_eq!(beginning(b"a\xe2\x82"), None);
    }
}
