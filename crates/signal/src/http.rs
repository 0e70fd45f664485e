//! The routes of HTTP signalling, and the refusal that may come back instead of an answer.

use overlane_core::wire::bounds::SIGNAL_MAX_BYTES;
use overlane_core::wire::cbor::record;
use overlane_core::{Coded, Did};

use super::error::LinkError;

/// The one path that offers are posted to.
pub const OFFER_PATH: &str = "/v1/offer";

/// The path of WebSocket links.
pub const LINK_PATH: &str = "/v1/link";

/// Precedes a node's name, in hexadecimal, at the end of a ticket's URL. A dial leaves both out.
pub const NAME_PATH: &str = "/v1/name/";

/// The content type of every body.
pub const CONTENT_TYPE: &str = "application/cbor";

/// The longest code in a refusal, in bytes.
pub const REFUSAL_CODE_MAX_BYTES: usize = 64;

/// The longest message in a refusal, in bytes.
pub const REFUSAL_MESSAGE_MAX_BYTES: usize = 1024;

/// The longest URL of a node, in bytes.
pub const URL_MAX_BYTES: usize = 512;

const _: () = assert!(REFUSAL_CODE_MAX_BYTES + REFUSAL_MESSAGE_MAX_BYTES < SIGNAL_MAX_BYTES);

record! {
    /// A node's refusal of an offer: a stable code and a human-readable message.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct Refusal {
        /// The stable code.
        pub code: String
            [check(|code| is_printable(code, REFUSAL_CODE_MAX_BYTES)) else "refusal code"],
        /// The explanation.
        pub message: String
            [check(|text| is_printable(text, REFUSAL_MESSAGE_MAX_BYTES)) else "refusal message"],
        /// The refusing node, so that a dialler whose offer crossed another knows whose link to wait
        /// for. It is not authenticated, and used for nothing else.
        pub refuser: Did,
    }
}

impl Refusal {
    /// The refusal that reports `error`.
    pub fn of(error: &(impl Coded + std::fmt::Display), refuser: Did) -> Self {
        let mut message: String = error.to_string();
        message.retain(|letter| !is_unsafe_char(letter));
        let longest = (0..=REFUSAL_MESSAGE_MAX_BYTES).rev();
        let fits = longest.into_iter().find(|&at| message.is_char_boundary(at));
        message.truncate(fits.unwrap_or(message.len()));
        Self {
            code: error.code().to_owned(),
            message,
            refuser,
        }
    }
}

impl Refusal {
    /// The dialler's error for this refusal from `url`.
    #[doc(hidden)]
    pub fn into_error(self, url: &str) -> LinkError {
        let crossed = LinkError::Crossed { peer: self.refuser };
        if self.code == crossed.code() {
            crossed
        } else if self.code == LinkError::Itself.code() {
            LinkError::Itself
        } else {
            LinkError::RefusedByPeer {
                url: url.to_owned(),
                code: self.code,
                message: self.message,
            }
        }
    }
}

/// Whether a character can move a terminal's cursor, or reorder or hide text: controls, line and
/// paragraph separators, and bidirectional or invisible formatting.
fn is_unsafe_char(letter: char) -> bool {
    letter.is_control()
        || matches!(
            letter,
            '\u{61c}'
                | '\u{200b}'..='\u{200f}'
                | '\u{2028}'..='\u{202e}'
                | '\u{2060}'..='\u{206f}'
                | '\u{feff}'
        )
}

/// Untrusted text, shortened and safe to print in a terminal.
pub fn printable(text: &str) -> String {
    let letters = text.chars().filter(|letter| !is_unsafe_char(*letter));
    letters.take(URL_MAX_BYTES).collect()
}

/// Whether `text` is short enough, and safe to print.
fn is_printable(text: &str, max_bytes: usize) -> bool {
    text.len() <= max_bytes && !text.chars().any(is_unsafe_char)
}

/// Why a node's signalling endpoint could not be reached.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
pub enum HttpError {
    /// The text is not a valid node URL.
    #[code("link/url", Usage)]
    #[remedy = "use http://HOST:PORT or https://HOST/PATH"]
    #[error("invalid node URL {url:?}: {cause}")]
    Url {
        /// The text that was given.
        url: String,
        /// What is wrong with it.
        cause: String,
    },
    /// Nothing answers at the URL.
    #[code("link/unreachable", Unreachable)]
    #[remedy = "check that the other node is running, and that its `listen` address is reachable from this machine"]
    #[error("cannot reach {url}: {cause}")]
    Unreachable {
        /// The URL.
        url: String,
        /// The platform's error message.
        cause: String,
    },
    /// The server at the URL is not an Overlane node.
    #[code("link/not_a_node", Unreachable)]
    #[remedy = "use the URL that `overlane run` prints on the other node, and check any proxy in between"]
    #[error("{url} is not an Overlane node (HTTP status {status})")]
    NotANode {
        /// The URL.
        url: String,
        /// The status of the HTTP response.
        status: u16,
    },
}

#[cfg(test)]
mod tests {
    use overlane_core::wire::cbor::{from_slice, to_vec};

    use super::*;

    #[test]
    fn a_refusal_is_bounded_and_cannot_move_a_cursor() {
        let refusal = |code: &str, message: &str| Refusal {
            code: code.to_owned(),
            message: message.to_owned(),
            refuser: Did([7; 20]),
        };
        let full = refusal(
            &"c".repeat(REFUSAL_CODE_MAX_BYTES),
            &"m".repeat(REFUSAL_MESSAGE_MAX_BYTES),
        );
        assert_eq!(from_slice::<Refusal>(&to_vec(&full)), Ok(full.clone()));
        for bad in [
            refusal(&format!("{}c", full.code), ""),
            refusal("", &format!("{}m", full.message)),
            refusal("a/b", "\u{1b}[2J"),
            refusal("a\n", ""),
            refusal("a/b", "\u{202e}desufer"),
            refusal("a/b", "\u{2066}x\u{2069}"),
            refusal("a/b", "\u{61c}"),
            refusal("a\u{200f}b", ""),
        ] {
            assert!(from_slice::<Refusal>(&to_vec(&bad)).is_err(), "{bad:?}");
        }
    }
}
