//! Reads and checks the attributes of each variant.

use proc_macro2::{TokenStream, TokenTree};
use quote::{ToTokens, quote, quote_spanned};
use syn::parse::ParseStream;
use syn::{
    Attribute, Data, DeriveInput, Error, Fields, Ident, LitStr, Meta, Path, Result, Token, parse2,
};

/// A variant, or a whole struct.
pub(crate) struct Case<'a> {
    pub(crate) name: &'a Ident,
    /// `Self::Variant`, or `Self`.
    pub(crate) path: TokenStream,
    pub(crate) fields: &'a Fields,
    pub(crate) code: Code,
    pub(crate) fault: Option<TokenStream>,
}

/// The source of a case's code.
pub(crate) enum Code {
    Declared {
        code: LitStr,
        meaning: String,
        remedy: TokenStream,
    },
    /// The variant that declares it.
    Like(Path),
    /// An expression for another error.
    Of(TokenStream),
    /// An expression for the code itself.
    Chosen(TokenStream),
}

pub(crate) fn cases(input: &DeriveInput) -> Result<Vec<Case<'_>>> {
    match &input.data {
        Data::Enum(data) => {
            let cases = data.variants.iter().map(|variant| {
                let name = &variant.ident;
                case(name, quote!(Self::#name), &variant.fields, &variant.attrs)
            });
            cases.collect()
        }
        Data::Struct(data) => {
            let whole = case(&input.ident, quote!(Self), &data.fields, &input.attrs)?;
            Ok(vec![whole])
        }
        Data::Union(_) => Err(Error::new_spanned(&input.ident, "a union has no codes")),
    }
}

fn case<'a>(
    name: &'a Ident,
    path: TokenStream,
    fields: &'a Fields,
    attributes: &[Attribute],
) -> Result<Case<'a>> {
    let mut fault = None;
    let code = if let Some(attribute) = find(attributes, "code")? {
        attribute.parse_args_with(|input: ParseStream| {
            let code = code(input, attributes)?;
            if input.parse::<Option<Token![,]>>()?.is_some() && !input.is_empty() {
                fault = Some(expression(input)?);
                input.parse::<Option<Token![,]>>()?;
            }
            Ok(code)
        })?
    } else if find(attributes, "error")?.is_some_and(is_transparent) {
        Code::Of(quote_spanned!(name.span()=> inner))
    } else {
        let message =
            "missing `#[code(\"area/reason\", FAULT)]`, `#[code(like = …)]` or `#[code(of = …)]`";
        return Err(Error::new_spanned(name, message));
    };
    if let Some(remedy) = find(attributes, "remedy")?
        && !matches!(code, Code::Declared { .. })
    {
        let message = "the remedy belongs to the variant that declares the code";
        return Err(Error::new_spanned(remedy, message));
    }
    Ok(Case {
        name,
        path,
        fields,
        code,
        fault,
    })
}

/// Reads the first argument of `#[code]`.
fn code(input: ParseStream, attributes: &[Attribute]) -> Result<Code> {
    if input.peek(LitStr) {
        return declaration(input.parse()?, attributes);
    }
    if !input.peek2(Token![=]) {
        return expression(input).map(Code::Chosen);
    }
    let key: Ident = input.parse()?;
    input.parse::<Token![=]>()?;
    match key.to_string().as_str() {
        "like" => input.parse().map(Code::Like),
        "of" => expression(input).map(Code::Of),
        _ => Err(Error::new_spanned(key, "expected `like` or `of`")),
    }
}

fn declaration(code: LitStr, attributes: &[Attribute]) -> Result<Code> {
    let invalid = |message| Err(Error::new_spanned(&code, message));
    if !is_code(&code.value()) {
        return invalid("a code has the form `area/reason`, in lower case");
    }
    let meaning = first_paragraph(attributes);
    if meaning.is_empty() {
        return invalid("missing a doc comment with the code's meaning");
    }
    let Some(attribute) = find(attributes, "remedy")? else {
        return invalid("missing `#[remedy = \"…\"]`, or `#[remedy(NOTHING)]`");
    };
    let remedy = if let Meta::NameValue(text) = &attribute.meta {
        text.value.to_token_stream()
    } else {
        let name: Ident = attribute.parse_args()?;
        quote!(::overlane_core::catalogue::#name)
    };
    Ok(Code::Declared {
        code,
        meaning,
        remedy,
    })
}

fn is_code(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
    let is_word = |word: &str| !word.is_empty() && word.bytes().all(is_plain);
    text.split_once('/')
        .is_some_and(|(area, reason)| is_word(area) && is_word(reason))
}

/// The first paragraph of a doc comment, in one line.
fn first_paragraph(attributes: &[Attribute]) -> String {
    let lines = attributes
        .iter()
        .filter(|attribute| attribute.path().is_ident("doc"))
        .filter_map(|attribute| attribute.meta.require_name_value().ok())
        .filter_map(|doc| parse2::<LitStr>(doc.value.to_token_stream()).ok())
        .map(|line| line.value().trim().to_owned());
    Vec::from_iter(lines.take_while(|line| !line.is_empty())).join(" ")
}

/// Reads the tokens up to the next comma. The compiler checks them after the expansion.
fn expression(input: ParseStream) -> Result<TokenStream> {
    let mut tokens = TokenStream::new();
    while !input.is_empty() && !input.peek(Token![,]) {
        tokens.extend([input.parse::<TokenTree>()?]);
    }
    Ok(tokens)
}

fn is_transparent(error: &Attribute) -> bool {
    let argument = error.parse_args::<Ident>();
    argument.is_ok_and(|word| word == "transparent")
}

/// Finds an attribute that may occur only once.
fn find<'a>(attributes: &'a [Attribute], name: &str) -> Result<Option<&'a Attribute>> {
    let mut found = attributes
        .iter()
        .filter(|attribute| attribute.path().is_ident(name));
    let first = found.next();
    match found.next() {
        Some(second) => Err(Error::new_spanned(second, format!("duplicate `#[{name}]`"))),
        None => Ok(first),
    }
}
