//! Checks the messages for faulty declarations. `overlane-core` tests the generated code.

use proc_macro2::TokenStream;
use quote::quote;
use syn::{DeriveInput, parse_quote};

use crate::expand;

fn variant(attributes: TokenStream) -> DeriveInput {
    parse_quote!(enum Error { #attributes Variant })
}

#[test]
fn a_faulty_declaration_is_refused_with_its_reason() {
    let meaning = quote!(#[doc = "A meaning."]);
    let remedy = quote!(#[remedy = "a remedy"]);
    let code = quote!(#[code("area/reason", Usage)]);
    assert!(expand::coded(&variant(quote!(#meaning #code #remedy))).is_ok());
    for (attributes, reason) in [
        (quote!(#meaning #remedy), "missing `#[code("),
        (quote!(#code #remedy), "missing a doc comment"),
        (quote!(#meaning #code), "missing `#[remedy"),
        (quote!(#meaning #code #code #remedy), "duplicate `#[code]`"),
        (quote!(#meaning #[code("a/b")] #remedy), "missing a fault"),
        (quote!(#[code("Reason", Usage)]), "the form `area/reason`"),
        (quote!(#[code(as_in = A::B)]), "expected `like` or `of`"),
        (quote!(#[code(like = A::B)] #remedy), "the remedy belongs"),
    ] {
        let error = expand::coded(&variant(attributes)).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn a_condition_takes_no_fault() {
    let input = variant(quote!(#[code(like = A::B, Usage)]));
    let error = expand::codes(&input).unwrap_err().to_string();
    assert_eq!(error, "a type with faults derives `Coded`");
}
