//! Turns each Rust block of the README and the two books into a module. `MANUAL` names another directory with those pages.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

/// Opens the function of an excerpt. It is one line, so that the excerpt keeps its line numbers.
const EXCERPT_START: &str = "use crate::context::*; \
    async fn excerpt(node: Node, hub: Node, ann: Node, dir: std::path::PathBuf, \
    mut events: tokio::sync::broadcast::Receiver<u64>) -> MethodResult<()> { crate::end({";
const EXCERPT_END: &str = "}); Ok(()) }";

fn main() -> Result<(), Box<dyn Error>> {
    let root = env::var_os("MANUAL").map_or_else(|| PathBuf::from("../.."), PathBuf::from);
    let out = PathBuf::from(env::var("OUT_DIR")?);
    println!("cargo::rerun-if-env-changed=MANUAL");
    let mut pages = Vec::new();
    for name in ["README.md", "docs", "spec"] {
        let path = root.join(name);
        println!("cargo::rerun-if-changed={}", path.display());
        find_pages(&path, &mut pages)?;
    }
    pages.sort();

    let mut modules = Vec::new();
    for page in pages {
        let name = page.strip_prefix(&root)?.to_string_lossy();
        let name = name.replace(['/', '\\'], "--");
        for (line, code) in rust_blocks(&fs::read_to_string(&page)?) {
            let file = out.join(format!("{name}--{line}.rs"));
            fs::write(&file, module(line, &code))?;
            modules.push(format!("#[path = {file:?}] mod block_{};", modules.len()));
        }
    }
    if modules.is_empty() {
        return Err(format!("no page in {} has a Rust block", root.display()).into());
    }
    Ok(fs::write(out.join("blocks.rs"), modules.join("\n"))?)
}

fn find_pages(path: &Path, pages: &mut Vec<PathBuf>) -> io::Result<()> {
    if path.is_dir() {
        for entry in fs::read_dir(path)? {
            find_pages(&entry?.path(), pages)?;
        }
    } else if path.extension().is_some_and(|extension| extension == "md") {
        pages.push(path.to_owned());
    }
    Ok(())
}

/// The code of each Rust block, with the line number of its opening fence.
fn rust_blocks(page: &str) -> Vec<(usize, String)> {
    let mut blocks = Vec::new();
    let mut lines = page.lines().map(str::trim_end).zip(1..);
    while let Some((line, number)) = lines.next() {
        if line.trim_start().starts_with("```rust") {
            let rest = lines.by_ref().map(|(line, _)| line);
            let code: Vec<&str> = rest.take_while(|line| line.trim_start() != "```").collect();
            blocks.push((number, code.join("\n")));
        }
    }
    blocks
}

fn module(fence_line: usize, code: &str) -> String {
    let padding = "\n".repeat(fence_line);
    let declares_function = |line: &str| line.starts_with("fn ") || line.starts_with("async fn ");
    if code.lines().any(declares_function) {
        // The compiler would skip a test, because this crate is not built as one.
        format!("{padding}{}\n", code.replace("#[tokio::test]", ""))
    } else {
        format!("{EXCERPT_START}{padding}{code}\n{EXCERPT_END}\n")
    }
}
