//! The documents: the commands of the tutorial, the README and the guides' examples run as printed
//! and print what is shown; every page is in the book, and every link leads somewhere.

mod collector;
mod figures;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::support::workspace;

const README: &str = include_str!("../../../../README.md");

/// The folders of the manual and the specification.
const BOOKS: [&str; 2] = ["docs", "spec"];

/// The marker that follows each block of commands in the output.
const MARK: &str = "-- end of block --";

/// Stops the shell's jobs, and the nodes that `start` left in the background.
const CLEAN_UP: &str = r#"kill $(jobs -p) 2>/dev/null || true
for log in $(find ~ -name overlane.log); do overlane --home "${log%/*}" stop >/dev/null; done"#;

/// Commands, and what they print if the page says so.
#[derive(Debug)]
struct Block {
    commands: String,
    printed: Option<String>,
}

/// The blocks of a page, in order.
fn blocks(page: &str) -> Vec<Block> {
    let mut blocks: Vec<Block> = Vec::new();
    let mut fences = page.split("```");
    while let (Some(_text), Some(fence)) = (fences.next(), fences.next()) {
        match fence.split_once('\n') {
            Some(("sh", commands)) => blocks.push(Block {
                commands: commands.to_owned(),
                printed: None,
            }),
            Some(("text", printed)) => {
                let of = blocks.last_mut().expect("commands before what they print");
                of.printed = Some(printed.trim().to_owned());
            }
            Some(("rust" | "python", _)) => {}
            other => panic!("a block of another kind: {other:?}"),
        }
    }
    blocks
}

/// Whether `text` is `pattern`, in which `…` stands for anything.
fn matches(pattern: &str, text: &str) -> bool {
    let mut pieces = pattern.split('…').peekable();
    let first = pieces.next().expect("a first piece");
    let Some(mut rest) = text.strip_prefix(first) else {
        return false;
    };
    while let Some(piece) = pieces.next() {
        if pieces.peek().is_none() {
            return rest.ends_with(piece);
        }
        match rest.find(piece) {
            Some(at) => rest = &rest[at + piece.len()..],
            None => return false,
        }
    }
    rest.is_empty()
}

/// A loopback address that no other test listens at. Where there is only the usual one, the page's ports
/// must be free.
fn own_address() -> String {
    let pid = std::process::id();
    match cfg!(target_os = "linux") {
        true => format!(
            "127.{}.{}.{}",
            100 + (pid >> 16) % 100,
            (pid >> 8) % 256,
            1 + pid % 254
        ),
        false => "127.0.0.1".to_owned(),
    }
}

#[test]
#[ignore = "slow"]
fn cli_tour_prints_what_the_page_shows() {
    let blocks = blocks(&with_reserved_ports(&example_page("docs/tutorial/tour.md")));
    assert!(blocks.len() > 15, "{blocks:?}");
    run(&blocks);
}

#[test]
#[ignore = "slow"]
fn cli_recipes_are_short_and_work_as_printed() {
    let blocks = blocks(&example_page("docs/tutorial/recipes.md"));
    assert_eq!(blocks.iter().filter(|it| it.printed.is_some()).count(), 5);
    assert!(blocks.iter().all(|it| it.commands.lines().count() < 15));
    run(&blocks);
}

#[test]
#[ignore = "slow"]
fn cli_fleet_recipe_works_as_printed() {
    // The rest of the page needs systemd.
    let folder = if is_of_a_release() {
        "tutorial"
    } else {
        "guides"
    };
    let page = example_page(&format!("docs/{folder}/fleet.md"));
    let (trial, _) = page.split_once("## Real devices").expect("the section");
    let (trial, laptop) = trial
        .split_once("## An operator's laptop")
        .or(is_of_a_release().then_some((trial, "")))
        .expect("the section");
    let mut blocks = blocks(trial);
    let first_of_laptop = blocks.len();
    blocks.extend(self::blocks(laptop));
    for (position, block) in blocks.iter_mut().enumerate() {
        let (place, commands) = block.commands.split_once('\n').expect("a comment");
        let homes = match place {
            "# On the collector" => "collector",
            "# On the laptop" => "laptop",
            "# On each device" if position >= first_of_laptop => "first third",
            "# On each device" => "first second",
            "# On one device" => "second",
            other => panic!("{other}"),
        };
        let commands = commands.lines().map(|line| match line {
            _ if line.starts_with("overlane invite") => format!("ticket=$({line})"),
            // The collector notices a closed link and a delivery a moment later.
            "overlane member list" => format!(
                "until [ $({line} | grep -c 'online.*backlog 0\\|last seen') = 2 ]; do sleep 0.1; done; {line}"
            ),
            _ => line
                .replace("TICKET", "$ticket")
                .replace("NAME", "sensor-$(overlane id --home second --json | grep -oE '[0-9a-f]{40}' | head -1 | cut -c1-8)"),
        });
        let commands = commands.collect::<Vec<_>>().join("\n");
        block.commands =
            format!("for home in {homes}; do export OVERLANE_HOME=$home\n{commands}\ndone");
    }
    blocks.insert(
        first_of_laptop,
        Block {
            commands: "overlane start --home third --leaf $ticket >/dev/null; overlane member list"
                .to_owned(),
            printed: Some(
                "…  removed  …\nsensor-…  online  …\ninvitation …  3 of 1000 uses…".to_owned(),
            ),
        },
    );
    run(&blocks);
}

#[test]
fn cli_readme_commands_work_as_printed() {
    // The reader's own node may be listening on the README's port.
    let port = format!(":{}", crate::ports::reserved_address().port());
    let page = example_page("README.md").replace("203.0.113.7", "127.0.0.1");
    let mut blocks = blocks(&page.replace(":7420", &port));
    for block in &mut blocks {
        // The program is already built, and these tests are already running.
        let lines = block.commands.lines();
        let lines = lines.filter(|line| !line.starts_with("cargo "));
        let lines = Vec::from_iter(lines.map(|line| {
            if line.starts_with("overlane invite") {
                format!("ticket=$({line})")
            } else {
                line.to_owned()
            }
        }));
        block.commands = (lines.join("\n"))
            .replace("# On Ben's machine", "export OVERLANE_HOME=ben")
            .replace("# On Ann's machine", "export OVERLANE_HOME=ann")
            .replace("# On Cem's machine", "export OVERLANE_HOME=cem")
            .replace("# On the server", "export OVERLANE_HOME=server")
            .replace("TICKET", "$ticket");
    }
    assert!(blocks.iter().any(|it| it.printed.is_some()), "{blocks:?}");
    run(&blocks);
}

#[test]
fn the_readme_quotes_the_shout_example() {
    let compact = |code: &str| code.split_whitespace().collect::<String>();
    let example = compact(include_str!("../../examples/shout.rs"));
    let (_, snippet) = README.split_once("```rust\n").expect("a Rust block");
    let (snippet, _) = snippet.split_once("```").expect("its end");
    assert!(snippet.lines().count() > 5, "{snippet}");
    let mut rest = example.as_str();
    for line in snippet.lines() {
        let found = rest.split_once(&compact(line));
        (_, rest) = found.unwrap_or_else(|| panic!("not in shout.rs, or out of order: {line}"));
    }
}

/// The Python client's tests run the guide's copy.
#[test]
fn the_readme_quotes_the_python_guide() {
    let (_, snippet) = README.split_once("```python\n").expect("a Python block");
    let (snippet, _) = snippet.split_once("```").expect("its end");
    assert!(snippet.contains("import overlane"), "{snippet}");
    let is_quoted = pages().iter().any(|name| read_page(name).contains(snippet));
    assert!(is_quoted, "no page has\n{snippet}");
}

#[test]
#[ignore = "slow"]
fn cli_guide_examples_work_as_printed() {
    let mut has_failed = false;
    let mut sections = vec![
        ("access", "Example"),
        ("access", "Name other nodes"),
        ("backups", "Example"),
        ("backups", "When a store fails"),
        ("delivery", "Example"),
        ("diagnostics", "Example"),
        ("files", "Example"),
        ("groups", "Example"),
        ("live", "Example"),
        ("messaging", "Example"),
        ("networks", "Example"),
        ("operating", "Example"),
        ("receiving", "Example"),
        ("receiving", "Separate several programs"),
        ("rooms", "Example"),
    ];
    if !is_of_a_release() {
        sections.push(("tables", "Example"));
    }
    for (guide, heading) in sections {
        // scripts/checks/examples needs the name of every example that fails.
        if std::panic::catch_unwind(|| run_section(guide, heading)).is_err() {
            println!("example failed: {guide}, {heading}");
            has_failed = true;
        }
    }
    assert!(!has_failed);
}

#[test]
#[ignore = "slow"]
fn cli_a_hub_moves_to_a_new_address_as_printed() {
    run_section("operating", "Move a hub");
}

/// Runs the commands under one heading of a guide, which must show some output.
fn run_section(guide: &str, heading: &str) {
    let page = example_page(&format!("docs/guides/{guide}.md"));
    let start = format!("\n## {heading}\n");
    let (_, section) = page.split_once(&start).expect("the section");
    let (section, _) = section.split_once("\n## ").expect("a later section");
    let blocks = blocks(&with_reserved_ports(section));
    assert!(
        blocks.iter().any(|block| block.printed.is_some()),
        "{guide} shows no output under {heading}"
    );
    run(&blocks);
}

/// Gives each node a reserved port at its first start, if the commands stop a node. Another test could otherwise take
/// the default port of the stopped node.
fn with_reserved_ports(commands: &str) -> String {
    if is_of_a_release() || !commands.contains(" stop") {
        return commands.to_owned();
    }
    let mut started = BTreeSet::new();
    let mut changed = String::new();
    for line in commands.lines() {
        changed.push_str(line);
        if let Some((node, options)) = line.split_once(" start")
            && node.starts_with("overlane")
            && started.insert(node)
            && !options.contains("--listen")
        {
            let address = crate::ports::reserved_address();
            changed.push_str(&format!(" --listen {address}"));
        }
        changed.push('\n');
    }
    changed
}

/// A package holds no other page, and a registry cannot resolve a relative link.
#[test]
fn packaged_readmes_have_no_relative_links() {
    for path in [
        "packaging/README.md",
        "clients/javascript/README.md",
        "crates/core/README.md",
        "crates/recon/README.md",
        "crates/relay/README.md",
        "crates/storage-native/README.md",
        "crates/storage-web/README.md",
    ] {
        let page = fs::read_to_string(workspace().join(path)).expect("a page");
        assert!(
            page.split("](")
                .skip(1)
                .all(|link| link.starts_with("https://") || link.starts_with('#')),
            "{path}"
        );
    }
}

/// Whether the pages are the last release's, which has other sections.
fn is_of_a_release() -> bool {
    std::env::var_os("MANUAL").is_some()
}

/// A page whose examples run. `MANUAL` names the directory of another release's pages.
pub(crate) fn example_page(path: &str) -> String {
    let root = std::env::var_os("MANUAL").map_or_else(workspace, Into::into);
    fs::read_to_string(root.join(path)).expect("a page")
}

fn read_page(name: &str) -> String {
    fs::read_to_string(workspace().join(name)).expect("a page")
}

/// Runs the blocks in one shell, in a temporary home and on a private loopback address.
fn run(blocks: &[Block]) {
    let dir = tempfile::tempdir().expect("a folder");
    let address = own_address();
    let here = |text: &str| {
        let text = text.replace("0.0.0.0", "127.0.0.1");
        text.replace("127.0.0.1", &address)
    };
    let script: String = blocks
        .iter()
        .map(|it| format!("{}\necho '{MARK}'\n", it.commands))
        .collect();
    let program = Path::new(env!("CARGO_BIN_EXE_overlane"));
    let path = format!(
        "{}:{}",
        program.parent().expect("its folder").display(),
        std::env::var("PATH").expect("a PATH")
    );
    let script = format!("trap '{CLEAN_UP}' EXIT\n{}", here(&script));
    let mut bash = Command::new("bash");
    // A broken example of a release can wait for a message for ever, and would hide the later ones.
    if is_of_a_release() {
        bash = Command::new("timeout");
        bash.args(["120", "bash"]);
    }
    bash.args(["-eu", "-o", "pipefail", "-c", &script]);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("OVERLANE_") {
            bash.env_remove(name);
        }
    }
    bash.current_dir(dir.path())
        .env("PATH", path)
        .env("HOME", dir.path())
        .stdin(Stdio::null());
    let ran = bash.output().expect("bash");
    let out = String::from_utf8(ran.stdout).expect("text");
    let err = String::from_utf8_lossy(&ran.stderr);
    let printed: Vec<&str> = out.split(MARK).collect();
    for (block, printed) in blocks.iter().zip(&printed) {
        if let Some(pattern) = &block.printed {
            let (pattern, printed) = (here(pattern), printed.trim());
            assert!(
                matches(pattern.trim(), printed),
                "{}\nprinted\n{printed}\ninstead of\n{pattern}\n{err}",
                block.commands
            );
        }
    }
    assert_eq!(
        printed.len(),
        blocks.len() + 1,
        "the commands ended early\n{out}\n{err}"
    );
    assert!(ran.status.success(), "{:?}\n{err}", ran.status);
}

#[test]
fn a_page_that_shows_something_else_is_noticed() {
    assert!(matches("did …\nnetwork 1", "did ab12\nnetwork 1"));
    assert!(matches("…", "anything"));
    assert!(!matches("did …\nnetwork 1", "did ab12\nnetwork 2"));
    assert!(!matches("first … last", "first"));
    assert!(!matches("exact", "exactly"));
}

/// The pages of both books, by their paths in the workspace.
pub(crate) fn pages() -> BTreeSet<String> {
    let mut pages = BTreeSet::new();
    for book in BOOKS {
        for name in pages_of(book) {
            pages.insert(format!("{book}/{name}"));
        }
    }
    pages
}

/// The pages of one book, by their paths below its folder.
fn pages_of(book: &str) -> BTreeSet<String> {
    let mut pages = BTreeSet::new();
    let mut folders = vec![String::new()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(workspace().join(book).join(&folder)).expect("the folder") {
            let entry = entry.expect("an entry");
            let name = format!("{folder}{}", entry.file_name().to_string_lossy());
            if entry.path().is_dir() {
                folders.push(format!("{name}/"));
            } else if name.ends_with(".md") && name != "SUMMARY.md" {
                pages.insert(name);
            }
        }
    }
    pages
}

/// A page without its code, which links to nothing.
fn prose(page: &str) -> String {
    let mut prose = String::new();
    for text in page.split("```").step_by(2) {
        // Text between backquotes is code too.
        prose.extend(text.split('`').step_by(2));
        prose.push('\n');
    }
    prose
}

/// Where a page's links lead, but for other sites.
fn links(page: &str) -> Vec<String> {
    let prose = prose(page);
    let targets = prose
        .split("](")
        .skip(1)
        .filter_map(|rest| rest.split_once(')'));
    targets
        .map(|(target, _)| target.to_owned())
        .filter(|target| !target.contains("://"))
        .collect()
}

/// The link anchors of a page's headings.
fn anchors(page: &str) -> BTreeSet<String> {
    let text: String = page.split("```").step_by(2).collect();
    let headings = text.lines().filter(|line| line.starts_with('#'));
    headings
        .map(|heading| {
            let words = heading.trim_start_matches('#').trim().to_lowercase();
            let kept = words.chars().filter_map(|letter| match letter {
                ' ' => Some('-'),
                '-' | '_' => Some(letter),
                _ => letter.is_alphanumeric().then_some(letter),
            });
            kept.collect()
        })
        .collect()
}

/// Links of the page at `path`, with this text, that lead nowhere.
fn dead_links(path: &Path, page: &str) -> Vec<String> {
    let dead = |target: &String| {
        let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
        let of = match file {
            "" => path.to_owned(),
            file => path.parent().expect("its folder").join(file),
        };
        if !of.exists() {
            return true;
        }
        if anchor.is_empty() {
            return false;
        }
        let there = fs::read_to_string(&of).expect("a page");
        !anchors(&there).contains(anchor)
    };
    links(page).into_iter().filter(dead).collect()
}

#[test]
fn every_page_is_in_the_book_once() {
    for book in BOOKS {
        let listed = links(&read_page(&format!("{book}/SUMMARY.md")));
        let set: BTreeSet<String> = listed.iter().cloned().collect();
        assert_eq!(set.len(), listed.len(), "a page is there twice: {listed:?}");
        assert_eq!(set, pages_of(book));
    }
}

#[test]
fn every_link_of_the_documents_leads_somewhere() {
    let others = [
        "README.md",
        "ARCHITECTURE.md",
        "CONTRIBUTING.md",
        "SECURITY.md",
        "CHANGELOG.md",
        "crates/recon/README.md",
        "papers/README.md",
        "papers/invariants.md",
    ];
    let mut seen = 0;
    for name in pages().into_iter().chain(others.map(str::to_owned)) {
        let path = workspace().join(&name);
        let page = fs::read_to_string(&path).expect("a page");
        seen += links(&page).len();
        let dead = dead_links(&path, &page);
        assert!(dead.is_empty(), "{name} leads nowhere by {dead:?}");
    }
    assert!(seen > 30, "{seen} links");
}

#[test]
fn a_link_that_leads_nowhere_is_noticed() {
    let path = workspace().join("spec/simulator.md");
    let page = "[a](../docs/guides/operating.md) [b](nowhere.md) [c](protocol.md#pages) [d](protocol.md#no) `[e](f.md)` [g](https://h)";
    assert_eq!(dead_links(&path, page), ["nowhere.md", "protocol.md#no"]);
}
