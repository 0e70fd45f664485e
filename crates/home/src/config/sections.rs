//! Lets the configuration file open a table more than once.
//!
//! A new file has every table, so an example that is added to it repeats one. TOML forbids that.
//! Such a file is read as a sequence of documents instead, each of which starts at a header.

use std::ops::Range;

use toml_edit::Document;

/// The parts of `text` that are parsed separately. Valid TOML is one part. Otherwise, only the
/// last part can be invalid.
pub(super) fn sections(text: &str) -> Vec<Range<usize>> {
    let is_valid = |part: Option<&str>| part.is_some_and(|it| Document::parse(it).is_ok());
    if is_valid(Some(text)) {
        return std::iter::once(0..text.len()).collect();
    }
    let (mut parts, mut start, mut at) = (Vec::new(), 0, 0);
    for line in text.split_inclusive('\n') {
        // A line inside a multi-line value is no header, and leaves an invalid part before it.
        if line.trim_start().starts_with('[') && is_valid(text.get(start..at)) {
            parts.push(start..at);
            start = at;
        }
        at += line.len();
    }
    parts.push(start..at);
    parts
}

/// One section of `text`, preceded by blanks so that its spans are those of the file.
pub(super) fn in_place(text: &str, section: Range<usize>) -> String {
    " ".repeat(section.start) + text.get(section).unwrap_or_default()
}
