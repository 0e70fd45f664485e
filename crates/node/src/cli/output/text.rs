//! Human-readable results. Only the command decides where a line ends: a line break inside a value
//! is escaped like any other control character.

use std::fmt::Display;

use overlane_node::logs::escape_line;
use serde_json::Value;

use super::Report;

/// The width of the label column.
const LABEL_WIDTH: usize = 10;

/// A result of several lines. Values go in unescaped.
#[derive(Debug, Default)]
pub(in crate::cli) struct Text {
    /// Each line, and whether only `--verbose` shows it.
    lines: Vec<(String, bool)>,
}

impl Text {
    /// Starts with the result itself.
    pub(in crate::cli) fn new(first: impl Display) -> Self {
        Self::from_iter([first])
    }

    /// Splits text that this program wrote, such as a script or a reference page, at its line breaks.
    pub(in crate::cli) fn page(page: &str) -> Self {
        page.split('\n').collect()
    }

    pub(in crate::cli) fn line(&mut self, line: impl Display) -> &mut Self {
        self.lines.push((line.to_string(), false));
        self
    }

    /// Adds an indented, aligned `label value` line.
    pub(in crate::cli) fn field(&mut self, label: &str, value: impl Display) -> &mut Self {
        self.line(format_args!("  {label:<LABEL_WIDTH$} {value}"))
    }

    /// Adds a field that only `--verbose` shows.
    pub(in crate::cli) fn detail(&mut self, label: &str, value: impl Display) -> &mut Self {
        self.lines
            .push((format!("  {label:<LABEL_WIDTH$} {value}"), true));
        self
    }

    pub(in crate::cli) fn append(&mut self, other: Self) -> &mut Self {
        self.lines.extend(other.lines);
        self
    }
}

impl<L: Display> FromIterator<L> for Text {
    fn from_iter<I: IntoIterator<Item = L>>(lines: I) -> Self {
        let lines = lines.into_iter().map(|line| (line.to_string(), false));
        Self {
            lines: lines.collect(),
        }
    }
}

/// What a command may print as the human-readable form of `value`.
pub(in crate::cli) trait Render {
    /// The escaped text, without a final line break.
    fn render(self, value: &dyn Report, verbose: bool) -> String;
}

impl Render for Text {
    fn render(self, _: &dyn Report, verbose: bool) -> String {
        let shown = self.lines.iter().filter(|(_, detail)| verbose || !detail);
        let lines: Vec<_> = shown.map(|(line, _)| escape_line(line)).collect();
        lines.join("\n")
    }
}

/// In a plain string, a line break counts as layout unless it is part of one of the value's strings.
impl Render for String {
    fn render(self, value: &dyn Report, _: bool) -> String {
        if !self.contains('\n') {
            return escape_line(&self).into_owned();
        }
        let value = value.to_value().unwrap_or_default();
        let mut strings = Vec::new();
        collect_strings(&value, &mut strings);
        escape_around(&self, &strings)
    }
}

fn collect_strings<'v>(value: &'v Value, strings: &mut Vec<&'v str>) {
    match value {
        Value::String(string) => strings.push(string),
        Value::Array(items) => items.iter().for_each(|it| collect_strings(it, strings)),
        Value::Object(fields) => {
            strings.extend(fields.keys().map(String::as_str));
            fields.values().for_each(|it| collect_strings(it, strings));
        }
        _ => {}
    }
}

/// Escapes `text`, and keeps only those line breaks that lie outside every occurrence of `untrusted`.
pub(in crate::cli) fn escape_around(text: &str, untrusted: &[&str]) -> String {
    let breaks = untrusted.iter().flat_map(|string| {
        let offsets = string.match_indices('\n');
        offsets.map(move |(offset, _)| (*string, offset))
    });
    let breaks: Vec<_> = breaks.collect();
    let is_forged = |at: usize| {
        breaks.iter().any(|(string, offset)| {
            let from = at.checked_sub(*offset).and_then(|start| text.get(start..));
            from.is_some_and(|from| from.starts_with(string))
        })
    };
    let (mut escaped, mut end) = (String::with_capacity(text.len()), 0);
    for line in text.split('\n') {
        escaped += &escape_line(line);
        end += line.len();
        if end < text.len() {
            escaped += if is_forged(end) { "\\n" } else { "\n" };
        }
        end += 1;
    }
    escaped
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_value_cannot_start_a_line() {
        let forged = "é\x1b[2J\nFAKE\nFAKE";
        let expected = "done\n  reason     é\\u{1b}[2J\\nFAKE\\nFAKE";
        let mut text = Text::new("done");
        text.field("reason", forged);
        assert_eq!(text.render(&(), false), expected);
        let string = format!("done\n  reason     {forged}");
        let value = json!({"list": [{"reason": forged}]});
        assert_eq!(string.render(&value, false), expected);
    }

    #[test]
    fn overlapping_values_are_all_escaped() {
        let escaped = escape_around("a\na\na\nb", &["a\na"]);
        assert_eq!(escaped, "a\\na\\na\nb");
    }

    #[test]
    fn details_need_verbose() {
        let text = || {
            let mut text = Text::new("sent");
            text.detail("digest", "d1");
            text
        };
        assert_eq!(text().render(&(), false), "sent");
        assert_eq!(text().render(&(), true), "sent\n  digest     d1");
    }
}
