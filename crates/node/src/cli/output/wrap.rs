//! Breaks long lines between words. A command stays on one line, so that it can be pasted.

use console::Term;
use unicode_width::UnicodeWidthStr;

/// Wraps text for a stream, if that is a terminal of known width.
pub(super) fn fit(text: &str, stream: &Term) -> String {
    let Some((_, columns)) = stream.size_checked() else {
        return text.to_owned();
    };
    let lines = text.split('\n').flat_map(|line| wrap(line, columns.into()));
    lines.collect::<Vec<_>>().join("\n")
}

/// Further lines are indented to the text's last column, so that they cannot pass for lines of their own.
pub(in crate::cli) fn wrap(text: &str, columns: usize) -> Vec<String> {
    let indent = match text.rsplit_once("  ") {
        Some((cells, _)) if cells.width() < columns / 2 => cells.width() + 2,
        _ => 2,
    };
    let mut lines = Vec::new();
    let mut line = String::new();
    let mut unit = String::new();
    let mut words = text.split_inclusive(' ').peekable();
    while let Some(word) = words.next() {
        unit += word;
        // In a table of examples, a gap ends the command.
        let is_bare_command = unit.starts_with("overlane ") && word != " ";
        let is_in_command = is_bare_command || unit.matches('`').count() % 2 == 1;
        if is_in_command && words.peek().is_some() {
            continue;
        }
        let width = unit.trim_end().width();
        // A break is of no use before a command that overflows the next line too.
        if line.width() + width > columns && indent + width <= columns {
            lines.push(line.trim_end().to_owned());
            line = " ".repeat(indent);
        }
        line += &std::mem::take(&mut unit);
    }
    lines.push(line);
    lines
}

#[cfg(test)]
mod tests {
    use super::wrap;

    #[test]
    fn a_line_breaks_between_words_but_not_in_a_command() {
        let lines = |text| wrap(text, 16).join("\n");
        assert_eq!(lines("-a  one two three"), "-a  one two\n    three");
        assert_eq!(
            lines("run `outbox list` now"),
            "run\n  `outbox list`\n  now"
        );
        assert_eq!(
            lines("do: overlane member list"),
            "do: overlane member list"
        );
    }
}
