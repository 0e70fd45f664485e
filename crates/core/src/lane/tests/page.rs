//! Checks that the protocol page lists the real frames and invariant tests.

use super::frames::golden_vectors;

const PAGE: &str = include_str!("../../../../../spec/protocol-links.md");
const INVARIANTS: &str = include_str!("../../../../../papers/invariants.md");

/// The section of `text` under this second-level heading.
fn part(text: &'static str, heading: &str) -> &'static str {
    let (_, part) = text.split_once(heading).expect("the heading is there");
    part.split("\n## ").next().unwrap_or_default()
}

#[test]
fn the_page_shows_every_control_frame() {
    for (frame, digits) in golden_vectors() {
        assert!(PAGE.contains(digits), "{frame:?}: {digits}");
    }
}

#[test]
fn the_page_names_every_law() {
    let sources = [
        include_str!("laws.rs"),
        include_str!("early.rs"),
        include_str!("mesh.rs"),
        include_str!("hostile.rs"),
        include_str!("frames.rs"),
        include_str!("delegations.rs"),
        include_str!("missing.rs"),
        include_str!("slow.rs"),
        include_str!("../queue.rs"),
        include_str!("../batch.rs"),
    ];
    let laws = part(INVARIANTS, "\n## Links and lanes\n");
    let named: Vec<_> = laws.split('`').skip(1).step_by(2).collect();
    for name in &named {
        let function = format!("fn {name}(");
        let written = sources.iter().any(|source| source.contains(&function));
        assert!(written, "no test {name}");
    }
    let tests = sources
        .iter()
        .flat_map(|source| source.split("fn law_").skip(1));
    for test in tests {
        let name = format!("law_{}", test.split('(').next().unwrap_or_default());
        assert!(
            named.contains(&name.as_str()),
            "{name} is not in papers/invariants.md"
        );
    }
}
