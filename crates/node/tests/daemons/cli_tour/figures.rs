//! The figures that the README and the page on capacity quote are those of the page on measuring.

use super::README;

const MEASURING: &str = include_str!("../../../../../spec/measuring.md");
const CAPACITY: &str = include_str!("../../../../../docs/reference/capacity.md");
const QUOTES: &str = include_str!("../../../../../scripts/measurements/figures/quotes.tsv");

fn cells(line: &str) -> Vec<&str> {
    line.trim_matches('|').split('|').map(str::trim).collect()
}

/// The rows of the first table in `text`, without its head.
fn rows(text: &str) -> Vec<Vec<&str>> {
    let lines = text.lines().skip_while(|line| !line.starts_with("|--"));
    let rows = lines.skip(1).take_while(|line| line.starts_with('|'));
    rows.map(cells).collect()
}

fn after<'a>(text: &'a str, marker: &str) -> &'a str {
    let found = text.split_once(marker);
    found.unwrap_or_else(|| panic!("no {marker:?}")).1
}

/// A figure without its range, and the circumstances of its table.
struct Measured {
    value: &'static str,
    release: &'static str,
    cores: &'static str,
}

/// The figure that a row of `page` must show.
fn source(page: &str, label: &str) -> Measured {
    let quote = after(QUOTES, &format!("\n{page}\t{label}\t"));
    let quote = Vec::from_iter(quote.lines().next().unwrap().split('\t'));
    let [table, row, column] = quote[..] else {
        panic!("{quote:?} is no table, row and column");
    };
    let table = after(MEASURING, &format!("<!-- table: {table} -->\n"));
    let caption = Vec::from_iter(table.split(' ').take(4));
    let head = table.lines().find(|line| line.starts_with('|')).unwrap();
    let column = cells(head).iter().position(|name| *name == column).unwrap();
    let row = rows(table)
        .into_iter()
        .find(|found| found.starts_with(&cells(row)));
    Measured {
        value: row.unwrap()[column].split(" (").next().unwrap(),
        release: caption[1].trim_end_matches(','),
        cores: caption[3],
    }
}

#[test]
fn the_readme_quotes_the_measured_figures() {
    let section = after(README, "\n## How fast it is\n");
    let headlines = rows(section);
    assert!(!headlines.is_empty());
    for row in headlines {
        let measured = source("README.md", row[0]);
        assert_eq!(row[1..], [measured.value], "{}", row[0]);
        assert!(section.contains(&format!("figures are from {} cores", measured.cores)));
    }
}

#[test]
fn the_page_on_capacity_quotes_the_measured_figures_with_their_release() {
    let loads = rows(after(CAPACITY, "\n## Memory\n"));
    assert!(!loads.is_empty());
    for row in loads {
        let measured = source("docs/reference/capacity.md", row[0]);
        assert_eq!(row[1..], [measured.value, measured.release], "{}", row[0]);
    }
}
