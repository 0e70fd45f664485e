//! Any text as a connection string or password file: no panic, and no password in what is shown.
#![no_main]

#[allow(dead_code)]
#[path = "../../src/url/parse.rs"]
mod parse;
#[allow(dead_code)]
#[path = "../../src/url/parts.rs"]
mod parts;
#[allow(dead_code)]
#[path = "../../src/url/passfile.rs"]
mod passfile;

fn shown(text: &str) -> String {
    parse::parse(text).map_or_else(|error| error, |parts| parts.to_string())
}

libfuzzer_sys::fuzz_target!(|text: &str| {
    assert!(!shown(text).contains(char::is_control));
    let as_password = shown(&format!("postgres://user:SECRET{text}SECRET@host/db"));
    assert!(!as_password.contains("SECRET"));
    let quoted = text.replace('\\', r"\\").replace('\'', r"\'");
    let parts = parse::parse(&format!("host=h password='{quoted}.'"));
    assert_eq!(parts.ok().and_then(|it| it.password), Some(format!("{text}.").into_bytes()));
    passfile::find(text, ["h", "5432", "d", "u"]);
});
