//! Checks that every test cited by the papers and protocol pages exists, and that the pages'
//! hash contexts, codes and bytes match the code.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// The workspace's folder.
fn root() -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    root.canonicalize().unwrap()
}

/// Every file below `folder` with this ending, build outputs aside.
fn files(folder: &Path, ending: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if path.is_dir() && name != "target" && !name.starts_with('.') {
            found.extend(files(&path, ending));
        } else if name.ends_with(ending) {
            found.push(path);
        }
    }
    found.sort();
    found
}

/// The names of every function in the workspace that is a test, or is made one by a macro of
/// that name.
fn tests() -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for folder in ["crates", "benches"] {
        for path in files(&root().join(folder), ".rs") {
            let source = fs::read_to_string(path).unwrap();
            for after in source.split("fn ").skip(1) {
                let (name, rest) = after.split_at(identifier(after));
                if rest.starts_with('(') {
                    names.insert(name.to_owned());
                }
            }
        }
    }
    names
}

fn identifier(text: &str) -> usize {
    let end = |c: char| !c.is_ascii_alphanumeric() && c != '_';
    text.find(end).unwrap_or(text.len())
}

/// The arguments of `\test{…}`, except in the macro's own definition.
fn cited(paper: &str) -> Vec<&str> {
    let braces = paper.split("\\test{").skip(1);
    braces.map(|it| it.split('}').next().unwrap()).collect()
}

#[test]
fn every_test_that_a_paper_cites_exists() {
    let tests = tests();
    let papers = files(&root().join("papers"), ".tex");
    assert!(!papers.is_empty());
    let mut missing = Vec::new();
    for paper in papers {
        let text = fs::read_to_string(&paper).unwrap();
        let cited = cited(&text);
        assert!(!cited.is_empty(), "{} cites no test", paper.display());
        let unknown = cited.into_iter().filter(|name| !tests.contains(*name));
        missing.extend(unknown.map(|name| format!("{}: {name}", paper.display())));
    }
    assert!(missing.is_empty(), "{missing:#?}");
}

#[test]
fn every_invariant_of_a_paper_has_a_test() {
    for paper in files(&root().join("papers"), ".tex") {
        let text = fs::read_to_string(&paper).unwrap();
        let (_, witnesses) = text.split_once("\\section{Witnesses}").unwrap_or_default();
        for law in text.split("\\begin{law}").skip(1) {
            let (statement, after) = law.split_once("\\end{law}").unwrap();
            // Its name in the list of witnesses, or in its head where it has no label.
            let label = statement.split("\\label{").nth(1);
            let label = label.and_then(|it| it.split('}').next());
            let listed = label.is_some_and(|label| {
                let reference = format!("\\ref{{{label}}}");
                witnesses.contains(&reference)
            });
            // Or tests are cited in the law, or as its witness before the next law.
            let cites = |text| !cited(text).is_empty();
            let witness = after.split_once("\\witness{").map(|(_, rest)| rest);
            let has = listed || cites(statement) || witness.is_some_and(cites);
            let label = label.or(statement.lines().next()).unwrap_or_default();
            assert!(has, "{}: {label}", paper.display());
        }
    }
}

#[test]
fn every_paper_is_in_the_index_and_cites_its_sources() {
    let index = fs::read_to_string(root().join("spec/papers.md")).unwrap();
    for paper in files(&root().join("papers"), ".tex") {
        let name = paper.file_name().unwrap().to_string_lossy();
        assert!(index.contains(&format!("/papers/{name})")), "{name}");
        let text = fs::read_to_string(&paper).unwrap();
        assert!(text.contains("\\cite{"), "{name}");
    }
}

#[test]
fn every_numbered_invariant_and_crossing_has_a_row_in_its_paper() {
    let paper = fs::read_to_string(root().join("papers/references.tex")).unwrap();
    let mut labels = BTreeSet::new();
    for path in files(&root().join("crates/relay"), ".rs") {
        let source = fs::read_to_string(path).unwrap();
        for (before, letter) in [
            ("\"I", "I"),
            ("\"L", "L"),
            ("fn law_crossing_", ""),
            ("fn crash_", ""),
        ] {
            for after in source.split(before).skip(1) {
                if let Ok(number) = after.split([' ', '_']).next().unwrap().parse::<u8>() {
                    labels.insert(format!("{letter}{number}"));
                }
            }
        }
    }
    assert!(labels.len() >= 50, "{labels:?}");
    labels.retain(|label| !paper.contains(&format!("\n{label} & ")));
    assert!(labels.is_empty(), "undefined: {labels:?}");
}

/// The protocol page's part under this heading, up to the next of its level.
fn part<'a>(text: &'a str, heading: &str) -> &'a str {
    let start = format!("\n{heading}\n");
    let (_, part) = text
        .split_once(start.as_str())
        .expect("the heading is there");
    let level = heading.split(' ').next().unwrap();
    part.split(format!("\n{level} ").as_str()).next().unwrap()
}

/// One protocol page, by its topic.
fn topic(name: &str) -> String {
    fs::read_to_string(root().join(format!("spec/protocol-{name}.md"))).unwrap()
}

/// All protocol pages as one text, except those on these topics.
fn pages_without(topics: &[&str]) -> String {
    let wanted = |path: &PathBuf| {
        let name = path.file_stem().unwrap().to_string_lossy();
        let topic = name.strip_prefix("protocol");
        topic.is_some_and(|it| !topics.contains(&it.trim_start_matches('-')))
    };
    let pages = files(&root().join("spec"), ".md")
        .into_iter()
        .filter(wanted);
    pages.map(|it| fs::read_to_string(it).unwrap()).collect()
}

/// Every string in quotes of this kind in the crate's sources.
fn quoted(source: &str, is_one: impl Fn(&str) -> bool) -> BTreeSet<&str> {
    let strings = source.split('"').skip(1);
    strings.filter(|it| is_one(it)).collect()
}

#[test]
fn the_pages_name_every_context_and_only_codes_that_exist() {
    // The codes on those two pages come from other crates.
    let page = pages_without(&["links", "references"]);
    let mut sources = files(&root().join("crates/core/src"), ".rs");
    sources.extend(files(&root().join("crates/groups/src"), ".rs"));
    sources.push(root().join("crates/peer/src/receipts/mod.rs"));
    sources.push(root().join("crates/link/src/signal.rs"));
    let sources = sources.iter().map(|it| fs::read_to_string(it).unwrap());
    let source: String = sources.collect();
    let lower = |it: &str| it.chars().all(|c| c.is_ascii_lowercase() || c == '_');
    let is_code = |it: &str| match it.split_once('/') {
        Some((area, reason)) => {
            let by_lane = ["link", "lane"].contains(&area);
            !by_lane && lower(area) && lower(reason) && !area.is_empty() && !reason.is_empty()
        }
        None => false,
    };
    let codes = quoted(&source, is_code);
    assert!(codes.len() > 70, "{codes:?}");
    let is_context = |it: &str| {
        let words = it.strip_prefix("overlane ");
        words.is_some_and(|it| it.chars().all(|c| c.is_ascii_lowercase() || c == ' '))
    };
    let contexts = quoted(&source, is_context);
    assert!(contexts.len() > 10, "{contexts:?}");
    let named: BTreeSet<_> = page.split('`').skip(1).step_by(2).collect();
    let formats = fs::read_to_string(root().join("spec/store-format.md")).unwrap();
    for name in &contexts {
        assert!(
            named.contains(name) || spans(&formats).any(|span| span == *name),
            "{name} is on none of the pages in spec/: describe it there"
        );
    }
    let areas: BTreeSet<_> = codes
        .iter()
        .filter_map(|it| it.split_once('/'))
        .map(|it| it.0)
        .collect();
    let is_ours = |it: &str| {
        it.split_once('/')
            .is_some_and(|(area, _)| areas.contains(area))
    };
    // The logs, the peer and the crates that it re-exports add codes to some of the same areas.
    let peer = ["logs", "peer", "mailstore", "policy", "refs", "signal"].into_iter();
    let peer = peer.flat_map(|it| files(&root().join("crates").join(it).join("src"), ".rs"));
    let peer: String = peer.map(|it| fs::read_to_string(it).unwrap()).collect();
    let of_peer = quoted(&peer, is_code);
    for code in named.into_iter().filter(|it| is_code(it) && is_ours(it)) {
        assert!(
            codes.contains(code) || of_peer.contains(code),
            "the page names {code}, which is no code"
        );
    }
}

#[test]
fn every_test_that_the_list_of_invariants_names_exists() {
    let list = fs::read_to_string(root().join("papers/invariants.md")).unwrap();
    let tests = tests();
    let named = list.split('`').skip(1).step_by(2);
    let named: Vec<_> = named.filter(|it| !it.starts_with("Broken::")).collect();
    assert!(named.len() > 300);
    for name in named {
        assert!(tests.contains(name), "no test {name}");
    }
}

/// The code spans of Markdown text.
fn spans(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

fn is_source_file(span: &str) -> bool {
    span.ends_with(".rs")
}

fn assert_named_files_exist(page: &str) {
    for file in spans(page).filter(|span| is_source_file(span)) {
        assert!(root().join("crates").join(file).is_file(), "no file {file}");
    }
}

#[test]
fn every_rule_names_files_and_tests_that_exist() {
    let page = fs::read_to_string(root().join("spec/rules.md")).unwrap();
    assert_named_files_exist(&page);
    let tests = tests();
    for heading in [
        "## Replay admission",
        "## Class lanes",
        "## Inbox custody",
        "## Set reconciliation",
        "## Distributed drop",
    ] {
        let lines = part(&page, heading).lines();
        let rows: Vec<_> = lines.filter(|line| line.starts_with('|')).skip(2).collect();
        assert!(!rows.is_empty(), "{heading} has no rules");
        for row in rows {
            let cell = row.split('|').nth(2).unwrap();
            let (files, names): (Vec<_>, Vec<_>) =
                spans(cell).partition(|span| is_source_file(span));
            assert!(!files.is_empty() && !names.is_empty(), "untraced: {row}");
            for name in names {
                assert!(tests.contains(name), "no test {name}");
            }
        }
    }
}

#[test]
fn every_test_that_the_page_of_security_names_exists() {
    let page = fs::read_to_string(root().join("spec/behaviour/security.md")).unwrap();
    assert_named_files_exist(&page);
    let tests = tests();
    // The page's other identifiers, such as counters, have at most three words.
    let is_test = |span: &&str| {
        let is_sentence = identifier(span) == span.len() && span.split('_').count() > 3;
        is_sentence
            || ["law_", "mail_", "group_"]
                .iter()
                .any(|head| span.starts_with(head))
    };
    let named: Vec<_> = spans(&page).filter(is_test).collect();
    assert!(named.len() > 15);
    for name in named {
        assert!(tests.contains(name), "no test {name}");
    }
}

#[test]
fn the_page_shows_the_golden_bytes() {
    let page = topic("identity") + &topic("transactions");
    let golden = |bytes: &'static str, name: &str| -> &'static str {
        let mut lines = bytes.lines().filter_map(|it| it.rsplit_once(' '));
        lines.find(|(of, _)| *of == name).expect("it is there").1
    };
    let identity = include_str!("../data/identity_golden.txt");
    let transaction = include_str!("../data/transaction_golden.txt");
    let shown: Vec<String> = page
        .split("```")
        .skip(1)
        .step_by(2)
        .map(bytes_shown)
        .collect();
    for bytes in [
        golden(identity, "ed25519 delegation"),
        golden(transaction, "frame"),
    ] {
        assert!(
            shown.iter().any(|it| it == bytes),
            "{bytes} is not on the page"
        );
    }
    for digest in [
        golden(identity, "ed25519 digest"),
        golden(transaction, "digest"),
    ] {
        assert!(page.contains(digest), "{digest} is not on the page");
    }
}

#[test]
fn every_marker_in_the_prose_has_the_encoders_bytes() {
    use overlane_core::wire::frame::{BATCH_MARKER, CONTROL_MARKER, PAYLOAD_MARKER};
    use overlane_core::{e2e::E2E_MARKER, ring::RING_MARKER};

    let page = pages_without(&[]);
    let parts: Vec<_> = page.split('`').map(str::trim).collect();
    let mut shown = BTreeSet::new();
    for parts in parts.windows(3) {
        if let [name, "(hex", digits] = *parts {
            assert_eq!(digits, hex::encode(name), "{name}");
            shown.insert(name.as_bytes());
        }
    }
    for marker in [
        PAYLOAD_MARKER,
        BATCH_MARKER,
        CONTROL_MARKER,
        RING_MARKER,
        E2E_MARKER,
    ] {
        assert!(shown.contains(marker.as_slice()), "{marker:?} is not shown");
    }
}

/// The hexadecimal digits of a block, without the comments that follow three spaces.
fn bytes_shown(block: &str) -> String {
    let lines = block.lines().filter_map(|line| line.split("   ").next());
    lines
        .flat_map(|it| it.chars().filter(|c| *c != ' '))
        .collect()
}
