//! The two syntaxes of libpq's connection strings: URLs, and `keyword=value` pairs.
//!
//! Invariant: neither an error nor a displayed URL contains any part of the password. A string in which
//! the password is misplaced, or its end ambiguous, is refused, because it would pass for a name.

use percent_encoding::percent_decode_str;

use super::parts::{DEFAULT_PORT, Host, Parts, port};

const SYNTAX: &str =
    "it must be a URL that starts with postgres://, or keyword=value pairs as in host=db user=me";

type Pairs = Vec<(String, Vec<u8>)>;

pub(super) fn parse(text: &str) -> Result<Parts, String> {
    let mut parts = Parts::default();
    let url = text.strip_prefix("postgres://");
    let mut pairs = match url.or_else(|| text.strip_prefix("postgresql://")) {
        Some(rest) => url_pairs(rest, &mut parts)?,
        None => keyword_pairs(text)?,
    };
    // Addresses and ports apply to the hosts, wherever those are named.
    pairs.sort_by_key(|(name, _)| (name == "port", name == "hostaddr"));
    for (name, value) in pairs.into_iter().filter(|(_, value)| !value.is_empty()) {
        match name.as_str() {
            "password" => parts.password = Some(value),
            // Never shown.
            "options" | "sslpassword" => parts.set(&name, &printable(value)?)?,
            _ => parts.set(&name, &showable(value)?)?,
        }
    }
    parts.validate()?;
    Ok(parts)
}

/// Splits what follows the scheme, and sets the hosts.
fn url_pairs(rest: &str, parts: &mut Parts) -> Result<Pairs, &'static str> {
    let (credentials, rest) = rest.split_once('@').unwrap_or(("", rest));
    if credentials.contains(['/', '?']) || rest.contains('@') {
        return Err("write @ as %40, / as %2F and ? as %3F inside a name or password");
    }
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (hosts, database) = rest.split_once('/').unwrap_or((rest, ""));
    let hosts = hosts.split(',').filter(|_| !hosts.is_empty());
    parts.hosts = hosts.map(host).collect::<Result<_, _>>()?;
    let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
    let mut pairs = vec![("user", user), ("password", password), ("dbname", database)];
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        pairs.push(pair.split_once('=').ok_or("a parameter has no value")?);
    }
    let pairs = pairs.into_iter();
    pairs
        .map(|(name, value)| Ok((printable(decoded(name))?, decoded(value))))
        .collect()
}

fn host(text: &str) -> Result<Host, &'static str> {
    let (name, number) = match text.strip_prefix('[') {
        Some(rest) => rest.split_once(']').ok_or("an IPv6 address lacks its ]")?,
        None => text.split_at(text.find(':').unwrap_or(text.len())),
    };
    let number = match number.strip_prefix(':') {
        Some(number) => port(number)?,
        None if number.is_empty() => DEFAULT_PORT,
        None => return Err("only a port may follow an IPv6 address"),
    };
    Host::new(&showable(decoded(name))?, number)
}

/// A value ends at white space unless it is in single quotes. A backslash escapes one character.
fn keyword_pairs(text: &str) -> Result<Pairs, &'static str> {
    let (mut pairs, mut rest) = (Vec::new(), text.trim_ascii_start());
    while !rest.is_empty() {
        let (name, after) = rest.split_once('=').ok_or(SYNTAX)?;
        let (name, after) = (name.trim_ascii_end(), after.trim_ascii_start());
        if !name.bytes().all(|it| it.is_ascii_lowercase() || it == b'_') {
            return Err(SYNTAX);
        }
        let quoted = after.strip_prefix('\'');
        let (mut value, mut letters) = (String::new(), quoted.unwrap_or(after).chars());
        loop {
            match (letters.next(), quoted.is_some()) {
                (None, true) => return Err("a value lacks its closing quote"),
                (None, false) | (Some('\''), true) => break,
                (Some(letter), false) if letter.is_ascii_whitespace() => break,
                (Some('\\'), _) => value.extend(letters.next()),
                (Some(letter), _) => value.push(letter),
            }
        }
        if name != "password" && value.contains("://") {
            return Err(SYNTAX);
        }
        pairs.push((name.to_owned(), value.into_bytes()));
        rest = letters.as_str().trim_ascii_start();
    }
    Ok(pairs)
}

fn decoded(text: &str) -> Vec<u8> {
    percent_decode_str(text).collect()
}

fn printable(bytes: Vec<u8>) -> Result<String, &'static str> {
    let text = String::from_utf8(bytes).ok();
    text.filter(|it| !it.contains(char::is_control))
        .ok_or("a name contains a control character or invalid UTF-8")
}

fn showable(bytes: Vec<u8>) -> Result<String, &'static str> {
    let text = printable(bytes)?;
    let lower = text.to_ascii_lowercase();
    match lower.contains("password=") || lower.contains("pwd=") {
        true => Err("the password is not separated from the value before it"),
        false => Ok(text),
    }
}
