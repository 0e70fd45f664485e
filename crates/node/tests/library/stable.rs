//! Compares rustdoc's list of stable items with the manual, which defines them.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

const LIST: &str = include_str!("../../src/stable.md");

/// Words that the manual's Rust uses for something other than the runtime's item of that name.
const HOMONYMS: &str = "Call Event at broken bytes changes discard get group lease limits lock mailbox private \
    public_url readmit refused relay repair server shared state table tag try_next verify wait";

/// The text of every file below a directory of the workspace.
fn texts(directory: impl AsRef<Path>, extension: &str) -> Vec<String> {
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut found = Vec::new();
    for entry in fs::read_dir(root.join(directory)).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(texts(&path, extension));
        } else if path.extension().is_some_and(|own| own == extension) {
            found.push(fs::read_to_string(path).unwrap());
        }
    }
    found
}

fn words(code: &str) -> impl Iterator<Item = &str> {
    code.split(|letter: char| !letter.is_alphanumeric() && letter != '_')
        .filter(|word| !word.is_empty())
}

fn spans(prose: &str) -> impl Iterator<Item = &str> {
    prose.split('`').skip(1).step_by(2)
}

/// A page's Rust blocks, its paths, and all code in the paragraphs, rows and pages that are about Rust.
fn rust_of(page: &str) -> Vec<&str> {
    let blocks = page.split("```").skip(1).step_by(2);
    let mut code = Vec::from_iter(blocks.filter_map(|block| block.strip_prefix("rust")));
    let is_rust_page = matches!(page.lines().next(), Some("# Rust" | "# Remote objects"));
    let passages = page.split("```").step_by(2);
    let passages = passages.flat_map(|prose| prose.split("\n\n"));
    let passages = passages.flat_map(|paragraph| paragraph.split("\n|"));
    for passage in passages.flat_map(|passage| passage.split("\n- ")) {
        let is_about_rust = is_rust_page || passage.contains("Rust");
        code.extend(spans(passage).filter(|span| is_about_rust || span.contains("::")));
    }
    code
}

/// The names of the runtime's public functions and types, with the types that it re-exports.
fn exported(source: &str) -> Vec<&str> {
    let mut names = Vec::new();
    for item in source.split("pub ").skip(1) {
        let mut head = words(item).skip_while(|word| ["const", "async"].contains(word));
        match head.next() {
            Some("fn" | "struct" | "enum" | "trait" | "type") => names.extend(head.next()),
            Some("use") => {
                let paths = item.split(';').take(1).flat_map(words);
                names.extend(paths.filter(|word| word.starts_with(char::is_uppercase)));
            }
            _ => {}
        }
    }
    names
}

#[test]
fn rustdoc_lists_as_stable_what_the_manual_shows() {
    let mut pages = vec![include_str!("../../../../README.md").to_owned()];
    for directory in ["docs", "spec/behaviour"] {
        pages.extend(texts(directory, "md"));
    }
    let code = Vec::from_iter(pages.iter().flat_map(|page| rust_of(page)));
    let shown = BTreeSet::from_iter(code.into_iter().flat_map(words));
    let rows = LIST.lines().filter(|line| line.starts_with('|'));
    let listed = BTreeSet::from_iter(rows.clone().flat_map(spans).flat_map(words));

    let sources = texts("crates/runtime/src", "rs");
    let exported = sources.iter().flat_map(|source| exported(source));
    let mut unlisted = BTreeSet::from_iter(exported.filter(|name| shown.contains(name)));
    unlisted.retain(|name| !listed.contains(name) && words(HOMONYMS).all(|word| word != *name));
    assert!(
        unlisted.is_empty(),
        "add {unlisted:?} to crates/node/src/stable.md"
    );

    // The manual need not name the type of a handle, which is in the first column.
    let members = rows.filter_map(|row| row.split('|').nth(2));
    let members = members.flat_map(spans).flat_map(words);
    let unshown = Vec::from_iter(members.filter(|name| !shown.contains(name)));
    assert!(unshown.is_empty(), "the manual does not show {unshown:?}");
}
