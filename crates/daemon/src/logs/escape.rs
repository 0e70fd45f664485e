//! Makes untrusted text inert before it reaches a terminal or a log.

use std::borrow::Cow;
use std::fmt::{self, Write};

use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

/// Control characters, line separators and changes of text direction. Joiners stay, because emoji
/// and several scripts need them.
fn is_active(letter: char) -> bool {
    letter.is_control()
        || matches!(
            letter,
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{206f}'
        )
}

/// Returns `text` as one line that cannot control a terminal.
///
/// Control characters, line breaks and bidirectional overrides become Rust escapes such as `\n` and
/// `\u{1b}`. Backslashes are unchanged, so escaping twice is harmless.
pub fn escape_line(text: &str) -> Cow<'_, str> {
    replace(text, |out, letter| out.extend(letter.escape_default()))
}

/// Escapes the characters that JSON allows in a string but a terminal would interpret.
///
/// `json` must be compact: one line without tabs. Its value does not change.
pub fn escape_json(json: &str) -> Cow<'_, str> {
    replace(json, |out, letter| {
        let _ = write!(out, "\\u{:04x}", u32::from(letter));
    })
}

fn replace(text: &str, escape: impl Fn(&mut String, char)) -> Cow<'_, str> {
    if !text.contains(is_active) {
        return text.into();
    }
    let mut out = String::with_capacity(text.len());
    for letter in text.chars() {
        match is_active(letter) {
            true => escape(&mut out, letter),
            false => out.push(letter),
        }
    }
    out.into()
}

/// Formats the fields of log events and spans, escaped.
#[derive(Debug)]
pub(super) struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'w>, fields: R) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&escape_line(&text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_active_characters_are_escaped() {
        let escaped = escape_line("\x1b[31m\u{9b}\x07\r\n\t\u{2028}\u{202e}\u{2066}\u{200f}");
        let expected = r"\u{1b}[31m\u{9b}\u{7}\r\n\t\u{2028}\u{202e}\u{2066}\u{200f}";
        assert_eq!(escaped, expected);
        for inert in [expected, "it's \"café\" 日本語 C:\\x 👩\u{200d}💻"] {
            assert_eq!(escape_line(inert), inert);
        }
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let text = "a\u{9b}31m\u{202e}\u{7f}\n";
        let json = serde_json::to_string(text).unwrap();
        let escaped = escape_json(&json);
        assert_eq!(escaped, r#""a\u009b31m\u202e\u007f\n""#);
        assert_eq!(serde_json::from_str::<String>(&escaped).unwrap(), text);
    }
}
