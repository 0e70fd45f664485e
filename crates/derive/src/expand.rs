//! Generates a type's methods and constants.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::{DeriveInput, Error, Fields, Ident, Path, Result, parse2};

use crate::parse::{Case, Code, cases};

/// Ends the name of the constant with a declared code's fault, which `like` reads.
const FAULT_SUFFIX: &str = "_FAULT";

pub(crate) fn coded(input: &DeriveInput) -> Result<TokenStream> {
    let cases = cases(input)?;
    let patterns = Vec::from_iter(cases.iter().map(pattern));
    let codes = cases.iter().map(code);
    let faults = cases.iter().map(fault).collect::<Result<Vec<_>>>()?;
    let constants = constants(input, &cases);
    let name = &input.ident;
    let (parameters, arguments, bounds) = input.generics.split_for_impl();
    Ok(quote! {
        #constants

        #[automatically_derived]
        #[allow(unused_imports, unused_variables)]
        impl #parameters ::overlane_core::Coded for #name #arguments #bounds {
            fn code(&self) -> &'static str {
                match self { #(#patterns => #codes,)* }
            }

            fn fault(&self) -> ::overlane_core::Fault {
                use ::overlane_core::Fault::*;
                match self { #(#patterns => #faults,)* }
            }
        }
    })
}

pub(crate) fn codes(input: &DeriveInput) -> Result<TokenStream> {
    let cases = cases(input)?;
    if let Some(fault) = cases.iter().find_map(|case| case.fault.as_ref()) {
        let message = "a type with faults derives `Coded`";
        return Err(Error::new_spanned(fault, message));
    }
    let patterns = cases.iter().map(pattern);
    let codes = cases.iter().map(code);
    let constants = constants(input, &cases);
    let name = &input.ident;
    let visibility = &input.vis;
    let (parameters, arguments, bounds) = input.generics.split_for_impl();
    Ok(quote! {
        #constants

        #[allow(unused_variables)]
        impl #parameters #name #arguments #bounds {
            /// The stable code.
            #visibility const fn code(&self) -> &'static str {
                match self { #(#patterns => #codes,)* }
            }
        }
    })
}

/// Matches a case, and binds its fields.
fn pattern(case: &Case) -> TokenStream {
    let path = &case.path;
    match case.fields {
        Fields::Unnamed(fields) if fields.unnamed.len() == 1 => quote!(#path(inner)),
        fields => {
            let names = fields.iter().filter_map(|field| field.ident.as_ref());
            quote!(#path { #(#names,)* .. })
        }
    }
}

fn code(case: &Case) -> TokenStream {
    match &case.code {
        Code::Declared { code, .. } => quote!(#code),
        Code::Like(variant) => constant_of(variant, ""),
        Code::Of(error) => quote_spanned!(case.name.span()=> #error.code()),
        Code::Chosen(code) => code.clone(),
    }
}

fn fault(case: &Case) -> Result<TokenStream> {
    match (&case.fault, &case.code) {
        (Some(fault), _) => Ok(fault.clone()),
        (None, Code::Like(variant)) => Ok(constant_of(variant, FAULT_SUFFIX)),
        (None, Code::Of(error)) => Ok(quote_spanned!(case.name.span()=> #error.fault())),
        (None, Code::Declared { .. } | Code::Chosen(_)) => {
            let message = "missing a fault after the code, as in `#[code(\"area/reason\", Usage)]`";
            Err(Error::new_spanned(case.name, message))
        }
    }
}

/// The constants for the codes that a type declares, and its entries in the catalogue.
fn constants(input: &DeriveInput, cases: &[Case]) -> TokenStream {
    let visibility = &input.vis;
    let mut constants = Vec::new();
    let mut entries = Vec::new();
    for case in cases {
        let Code::Declared {
            code,
            meaning,
            remedy,
        } = &case.code
        else {
            continue;
        };
        entries.push(quote! {
            ::overlane_core::catalogue::Entry { code: #code, meaning: #meaning, to_do: #remedy }
        });
        let name = constant_name(case.name, "");
        constants.push(quote!(#name: &'static str = #code));
        // A fault that depends on the fields is no constant, so `like` must then state its own.
        if let Some(Ok(fault)) = case.fault.clone().map(parse2::<Ident>) {
            let name = constant_name(case.name, FAULT_SUFFIX);
            constants.push(quote!(#name: ::overlane_core::Fault = ::overlane_core::Fault::#fault));
        }
    }
    if entries.is_empty() {
        return TokenStream::new();
    }
    let name = &input.ident;
    let (parameters, arguments, bounds) = input.generics.split_for_impl();
    quote! {
        impl #parameters #name #arguments #bounds {
            pub(crate) const ENTRIES: &'static [::overlane_core::catalogue::Entry] = &[#(#entries),*];
            #(#[doc(hidden)] #[allow(dead_code)] #visibility const #constants;)*
        }
    }
}

/// Turns `Type::TooLarge` into `Type::TOO_LARGE`.
fn constant_of(variant: &Path, suffix: &str) -> TokenStream {
    let mut path = variant.clone();
    if let Some(last) = path.segments.last_mut() {
        last.ident = constant_name(&last.ident, suffix);
    }
    quote!(#path)
}

fn constant_name(variant: &Ident, suffix: &str) -> Ident {
    let mut name = String::new();
    for letter in variant.to_string().chars() {
        if letter.is_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    Ident::new(&(name + suffix), variant.span())
}
