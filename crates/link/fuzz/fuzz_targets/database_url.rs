//! Any text as a PostgreSQL URL: no panic, and no password in an error or in the URL as it is shown.
#![no_main]

#[allow(dead_code)]
#[path = "../../../storage-postgres/src/url/parse.rs"]
mod parse;

fn shown(text: &str) -> String {
    parse::parse(text).map_or_else(|error| error, |parts| parts.to_string())
}

libfuzzer_sys::fuzz_target!(|text: &str| {
    assert!(!shown(text).contains(char::is_control));
    let as_password = shown(&format!("postgres://user:SECRET{text}SECRET@host/db"));
    assert!(!as_password.contains("SECRET"));
});
