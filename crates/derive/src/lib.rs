//! The derives that declare an error's code, fault, meaning and remedy in one place. `overlane-core` re-exports them.
//!
//! ```text
//! #[derive(Debug, thiserror::Error, Coded)]
//! pub enum LiveError {
//!     /// A listener for live messages has exactly one namespace.
//!     #[code("live/wildcard", Usage)]
//!     #[remedy = "start one listener for each namespace"]
//!     #[error("a listener takes no wildcard")]
//!     Wildcard,
//! }
//! ```
//!
//! | Attribute | The variant or struct |
//! |---|---|
//! | `#[code("area/reason", FAULT)]` | declares a code. The first paragraph of its doc comment is the code's meaning |
//! | `#[remedy = "text"]`, `#[remedy(NAME)]` | gives the declared code a remedy, or one from `overlane_core::catalogue` |
//! | `#[code(like = Type::Variant)]` | has the code and fault that another variant declares |
//! | `#[code(of = EXPRESSION)]` | has the code and fault of another error. `#[error(transparent)]` implies `of = inner` |
//! | `#[code(EXPRESSION, FAULT)]` | has a code that is chosen at run time, and declared elsewhere |
//!
//! `FAULT` is a variant of `Fault`, or an expression that chooses one. It may also follow `like` and `of`, to replace
//! their fault. Expressions see the fields by reference, and a single unnamed field as `inner`.
//!
//! Each declared code is also a constant, such as `LiveError::WILDCARD`. The constant `ENTRIES` has the meanings and
//! remedies, and the crate's `codes` module must list it. A program that reads no catalogue links none of that text.

mod expand;
mod parse;
#[cfg(test)]
mod tests;

use proc_macro::TokenStream;
use syn::{DeriveInput, Error, parse_macro_input};

/// Implements `Coded` from the attributes that the [crate] describes.
#[proc_macro_derive(Coded, attributes(code, remedy))]
pub fn coded(input: TokenStream) -> TokenStream {
    let input = parse_macro_input!(input as DeriveInput);
    let expanded = expand::coded(&input);
    expanded.unwrap_or_else(Error::into_compile_error).into()
}

/// Gives `const fn code(&self)` to conditions that have codes but no fault, such as the reasons why a message waits.
#[proc_macro_derive(Codes, attributes(code, remedy))]
pub fn codes(input: TokenStream) -> TokenStream {
    let input = parse_macro_input!(input as DeriveInput);
    let expanded = expand::codes(&input);
    expanded.unwrap_or_else(Error::into_compile_error).into()
}
