//! Checks the catalogue of error codes against the sources and the generated page, and tests
//! `explain` on transactions.

use std::collections::BTreeSet;
use std::fs;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use crate::support::{Pair, Place, event, workspace};
use serde_json::Value;

fn explained() -> BTreeSet<String> {
    let all = Place::new().overlane(["explain", "--json"]);
    assert_eq!(all.code, 0, "{all:?}");
    let codes: Vec<String> = all
        .out
        .lines()
        .map(|line| {
            let entry: Value = serde_json::from_str(line).expect("an object");
            assert!(
                entry["meaning"].as_str().is_some_and(|it| !it.is_empty()),
                "{entry}"
            );
            entry["code"].as_str().expect("a code").to_owned()
        })
        .collect();
    let set: BTreeSet<String> = codes.iter().cloned().collect();
    assert_eq!(set.len(), codes.len(), "a code is explained twice");
    set
}

/// The product's files with this ending, each with its text.
fn sources(ending: &str) -> Vec<(PathBuf, String)> {
    let entries = |folder: &Path| {
        let entries = fs::read_dir(folder).expect("a folder");
        entries.map(|entry| entry.expect("an entry").path())
    };
    let crates = entries(&workspace().join("crates"));
    // The derives' own sources have only examples of codes.
    let crates = crates.filter(|folder| !folder.ends_with("derive"));
    let mut paths = Vec::from_iter(crates.map(|folder| folder.join("src")));
    let mut sources = Vec::new();
    while let Some(path) = paths.pop() {
        if path.ends_with("tests") || path.ends_with("testkit") {
            continue;
        }
        if path.is_dir() {
            paths.extend(entries(&path));
        } else if path.to_string_lossy().ends_with(ending) {
            let text = fs::read_to_string(&path).expect("text");
            sources.push((path, text));
        }
    }
    sources
}

/// The code that a piece of source declares, if it follows a `#[code(`.
fn declared_in(arguments: &str) -> Option<&str> {
    arguments.trim_start().strip_prefix('"')?.split('"').next()
}

/// The codes that are raised as text: by a constructor, a constant or an SQL function, or by `recon`, which has no derive.
fn raised_as_text() -> BTreeSet<String> {
    let mut codes = BTreeSet::new();
    for (path, source) in sources(".rs") {
        // The other codes of `recon` name the details of a refusal, which only its peers see.
        if !path.starts_with(workspace().join("crates/recon")) || path.ends_with("report.rs") {
            collect_in(&source, &mut codes);
        }
        // The reasons why a message waits are plain strings, not errors.
        if path.starts_with(workspace().join("crates/delivery/src/outbox")) {
            codes_in(&source, &mut codes);
        }
        for line in source.lines().filter(|line| line.ends_with("\";")) {
            if line.contains("const ") {
                codes_in(line, &mut codes);
            }
        }
    }
    for (_, source) in sources(".sql") {
        for line in source.lines().filter(|line| line.contains("'sql/")) {
            codes_in(&line.replace('\'', "\""), &mut codes);
        }
    }
    // Namespaces and media types have the form of a code.
    codes.retain(|code| !code.starts_with("overlane/") && !code.starts_with("application/"));
    codes.remove("recon/settled");
    // Never shown, because its reader is gone.
    codes.remove("cli/reader_gone");
    codes
}

fn collect_in(source: &str, codes: &mut BTreeSet<String>) {
    for (start, _) in source.match_indices("fn code(&self)") {
        codes_in(body(&source[start..]), codes);
    }
    let constructors = [
        "Failure::new(",
        " Error::new(",
        "(Error::new(",
        "Error::usage(",
    ];
    for (start, _) in constructors.iter().flat_map(|it| source.match_indices(it)) {
        let call = &source[start..];
        codes_in(call.split_once(',').map_or(call, |(code, _)| code), codes);
    }
}

/// A function's source, up to the brace that closes it.
fn body(source: &str) -> &str {
    let mut depth = 0_usize;
    for (at, letter) in source.char_indices() {
        match letter {
            '{' => depth += 1,
            // A declaration without a body ends with its enclosing block.
            '}' if depth <= 1 => return &source[..at],
            '}' => depth -= 1,
            _ => {}
        }
    }
    source
}

/// The quoted `area/reason` in a piece of source.
fn codes_in(source: &str, codes: &mut BTreeSet<String>) {
    let part = |part: &str| {
        let plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
        !part.is_empty() && part.bytes().all(plain)
    };
    for quoted in source.split('"').skip(1).step_by(2) {
        if quoted
            .split_once('/')
            .is_some_and(|(area, reason)| part(area) && part(reason))
        {
            codes.insert(quoted.to_owned());
        }
    }
}

#[test]
fn cli_explain_knows_every_code_and_no_other() {
    let explained = explained();
    let mut declared = BTreeSet::new();
    for (_, source) in sources(".rs") {
        for code in source.split("#[code(").skip(1).filter_map(declared_in) {
            assert!(declared.insert(code.to_owned()), "{code} is declared twice");
        }
    }
    let missing: Vec<_> = declared.symmetric_difference(&explained).collect();
    assert!(
        missing.is_empty(),
        "list the types of these codes in their crates' codes.rs: {missing:?}"
    );
    let raised = raised_as_text();
    let unknown: Vec<_> = raised.difference(&explained).collect();
    assert!(unknown.is_empty(), "not declared: {unknown:?}");
}

/// The compiler reports an unused variant only in a private type.
#[test]
fn cli_explain_knows_no_code_that_nothing_raises() {
    let sources = sources(".rs");
    // This makes `Type::TooLarge` and `Type::TOO_LARGE` equal.
    let plain = |text: &str| text.replace('_', "").to_ascii_lowercase();
    let users = sources
        .iter()
        .filter(|(_, source)| source.contains("codes::"));
    let code = String::from_iter(users.map(|(_, source)| plain(source)));
    let raised = raised_as_text();
    let catalogues = sources
        .iter()
        .filter(|(path, _)| path.ends_with("codes.rs"));
    let mut checked = 0;
    for item in catalogues.flat_map(|(_, source)| source.split("\npub enum ").skip(1)) {
        let name = item.split(' ').next().expect("a name");
        for declaration in body(item).split("#[code(").skip(1) {
            let mut lines = declaration.lines();
            let variant = lines.find_map(|line| line.trim().strip_suffix(','));
            let path = format!("{name}::{}", variant.expect("a variant"));
            let is_raised = declared_in(declaration).is_some_and(|text| raised.contains(text));
            assert!(is_raised || code.contains(&plain(&path)), "{path}");
            checked += 1;
        }
    }
    assert!(checked > 50, "{checked}");
}

#[test]
fn cli_explain_matches_the_docs() {
    let page = Place::new().overlane(["explain", "--page"]);
    let kept = fs::read_to_string(workspace().join("docs/reference/errors.md")).expect("the page");
    assert!(
        page.out == kept,
        "make it again: overlane explain --page > docs/reference/errors.md"
    );
}

#[test]
fn cli_explain_says_what_to_do() {
    let place = Place::new();
    let one = place.overlane(["explain", "home/not_initialised"]);
    assert_eq!(one.code, 0, "{one:?}");
    assert!(one.out.contains("`overlane init`"), "{one:?}");
    place
        .overlane(["explain", "no/such", "--json"])
        .is_refused(2, "cli/unknown_code");
}

/// Sends a request to the node's socket and returns the response.
fn asked(place: &Place, line: &str) -> Value {
    let mut stream = UnixStream::connect(place.home().join("overlane.sock")).expect("it listens");
    let request = format!("{line} HTTP/1.0\r\nHost: localhost\r\n\r\n");
    stream.write_all(request.as_bytes()).expect("asked");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("answered");
    let (_, body) = answer.split_once("\r\n\r\n").expect("a body");
    serde_json::from_str(body).expect("an object")
}

/// Runs `explain` on a transaction and returns its output and exit code.
fn told(place: &Place, of: &[&str]) -> (Value, i32) {
    let told = place.overlane(["explain"].iter().chain(of).chain(&["--json"]));
    (told.json(), told.code)
}

/// Returns the step names of the only trace in the output.
fn steps(told: &Value) -> Vec<&str> {
    let stories = told["stories"].as_array().expect("stories");
    assert_eq!(stories.len(), 1, "{told}");
    let steps = stories[0]["steps"].as_array().expect("steps").iter();
    steps
        .map(|it| it["step"].as_str().expect("a word"))
        .collect()
}

#[test]
#[ignore = "slow"]
fn cli_explain_traces_a_transaction_at_both_ends() {
    let mut pair = Pair::linked();
    let sent = pair.transact(&["hello", "--receipt", "--wait", "60", "--keep", "signed"]);
    let digest = sent["digest"].as_str().expect("a digest").to_owned();
    let sequence = sent["sequence"].to_string();

    // At the sender: its route, and the lane that carried it.
    let (told_here, code) = told(&pair.here, &[&digest]);
    assert_eq!(code, 0, "{told_here}");
    assert_eq!(steps(&told_here)[..3], ["signed", "way", "in_lane"]);
    let status = pair.here.overlane(["status", "--json"]).json();
    assert_eq!(status["counters"]["offered_again"], 0, "--keep sends once");
    let lane = &told_here["stories"][0]["steps"][2];
    assert_eq!(lane["did"], pair.receiver.did(), "{lane}");
    let lease = &told_here["stores"][0];
    assert_eq!(
        (&lease["store"], &lease["fact"]),
        (&"lease".into(), &"used".into()),
        "{told_here}"
    );

    // At the destination: it arrived, was admitted, and was taken by the application.
    let message = pair.take();
    assert_eq!(message["text"], "hello");
    let (told_there, code) = told(&pair.there, &[&digest]);
    assert_eq!(code, 0, "{told_there}");
    let expected = ["came", "admitted", "handed_over", "taken"];
    assert_eq!(steps(&told_there), expected, "{told_there}");
    assert_eq!(told_there["stores"][0]["fact"], "admitted", "{told_there}");
    assert_eq!(told_there["not_known"], Value::Array(Vec::new()));
    // A lookup by origin and sequence number gives the same result.
    let both = format!("{}#{sequence}", pair.sender.did());
    let ways: [&[&str]; 2] = [&[pair.sender.did(), sequence.as_str()], &[both.as_str()]];
    for of in ways {
        let (same, code) = told(&pair.there, of);
        assert_eq!((&same["stories"], code), (&told_there["stories"], 0));
    }
    let words = pair.there.overlane(["explain", &digest]);
    for says in [
        &digest,
        "received from",
        "after 1 hop,",
        "admitted as First and recorded on disk",
        "read by the application",
    ] {
        assert!(words.out.contains(says), "{says}: {words:?}");
    }

    // A replay of the same bytes shows the refusal and its remedy.
    let mut watch = pair.watch();
    let again = pair
        .here
        .overlane(["transaction", "--signed", "signed", "--json"]);
    assert_eq!(again.code, 0, "{again:?}");
    event(&mut watch, "refused");
    drop(watch);
    let (told_there, _) = told(&pair.there, &[&digest]);
    assert_eq!(steps(&told_there)[4..], ["came", "refused"], "{told_there}");
    let refused = &told_there["stories"][0]["steps"][5];
    assert_eq!(refused["code"], "replay/replay", "{refused}");

    // After a crash the trace is reported as gone, but the store still has the essentials.
    pair.receiver.running.kill();
    pair.receiver = pair.there.daemon();
    let (told_there, code) = told(&pair.there, &[&digest]);
    assert_eq!(code, 0, "{told_there}");
    assert_eq!(told_there["stories"], Value::Array(Vec::new()));
    assert_eq!(told_there["stores"][0]["fact"], "admitted", "{told_there}");
    let not_known = told_there["not_known"].as_array().expect("a list");
    assert_eq!(not_known.len(), 1, "{told_there}");
}

#[test]
#[ignore = "slow"]
fn cli_explain_traces_internal_messages_by_class() {
    let pair = Pair::linked();
    // The nodes exchange messages as soon as they are linked. The stream list shows the latest
    // sequence number.
    let newest = || {
        let answer = asked(&pair.there, "GET /v1/streams");
        let streams = answer["receiving"].as_array().expect("streams").clone();
        let control = streams.iter().find(|it| {
            let stream = it["stream"].as_str().expect("a stream");
            stream.ends_with("/control") && stream.contains(pair.sender.did())
        });
        control.map(|it| it["newest"].to_string())
    };
    let story = std::iter::repeat(()).find_map(|()| {
        let sequence = newest()?;
        let of = [pair.receiver.did(), sequence.as_str(), "--class", "control"];
        let (told, _) = told(&pair.here, &of);
        let stories = told["stories"].as_array().expect("stories").clone();
        stories.into_iter().find(|it| {
            let steps = it["steps"].as_array().expect("steps").iter();
            let words: Vec<_> = steps
                .map(|it| it["step"].as_str().expect("a word"))
                .collect();
            words.starts_with(&["signed", "way", "in_lane"])
        })
    });
    let story = story.expect("a story of the ring's");
    let sequence = story["sequence"].to_string();
    let stream = story["stream"].as_str().expect("a stream");
    assert!(stream.ends_with("/control"), "{story}");
    // The other end finds the same transaction by its digest, as received and admitted.
    let digest = story["digest"].as_str().expect("a digest");
    let steps_there = std::iter::repeat(()).find_map(|()| {
        let (told, code) = told(&pair.there, &[digest]);
        (code == 0 && told["stories"] != Value::Array(Vec::new()))
            .then(|| {
                let steps = steps(&told);
                steps.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>()
            })
            .filter(|steps| steps.len() >= 2)
    });
    let steps_there = steps_there.expect("it arrives");
    assert_eq!(steps_there[..2], ["came", "admitted"], "{steps_there:?}");
    // Without a class, only application messages are shown.
    let (told, _) = told(&pair.here, &[pair.receiver.did(), &sequence]);
    assert_eq!(told["stories"], Value::Array(Vec::new()), "{told}");
}

#[test]
fn cli_explain_says_what_it_does_not_know() {
    let place = Place::with_node();
    let daemon = place.daemon();
    let nobody = "0f".repeat(32);
    let (nothing, code) = told(&place, &[&nobody]);
    assert_eq!(code, 1, "{nothing}");
    let not_known = nothing["not_known"].as_array().expect("a list");
    assert_eq!(not_known.len(), 2, "{nothing}");
    let words = place.overlane(["explain", &nobody]);
    assert!(
        words
            .out
            .starts_with("this node has no record of the transaction"),
        "{words:?}"
    );
    let (nothing, code) = told(&place, &[daemon.did(), "7"]);
    assert_eq!((code, &nothing["stores"]), (1, &Value::Array(Vec::new())));
    // An argument that identifies no transaction is treated as an error code.
    place
        .overlane(["explain", "0f0f", "--json"])
        .is_refused(2, "cli/unknown_code");
    place
        .overlane(["explain", "did:key:zNobody", "7", "--json"])
        .is_refused(2, "api/bad_destination");
}
