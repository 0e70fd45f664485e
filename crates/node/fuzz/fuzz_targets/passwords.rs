//! Any text as a password, in each spelling of a connection string: no error shows a part of it.
#![no_main]

#[path = "../../src/cli/output/password_spellings.rs"]
mod password_spellings;
#[path = "../../src/cli/output/passwords.rs"]
mod passwords;

libfuzzer_sys::fuzz_target!(|text: &str| {
    passwords::hide_passwords(text);
    for spelling in password_spellings::spellings(&format!("{text}SECRET{text}SECRET{text}")) {
        let shown = passwords::hide_passwords(&spelling);
        assert!(!shown.contains("SECRET"), "{spelling:?} gives {shown:?}");
    }
});
