//! Any text is refused or gives steps, and those read again as they are printed.

#![no_main]

#[path = "../../src/life/steps.rs"]
mod steps;

libfuzzer_sys::fuzz_target!(|text: &str| {
    if let Ok(parsed) = steps::parse(text) {
        let printed = Vec::from_iter(parsed.iter().map(steps::Step::to_string)).join("; ");
        assert_eq!(steps::parse(&printed), Ok(parsed));
    }
});
