//! Hides database passwords in errors, which often quote the argument that they refuse.

const HIDDEN: &str = "***";

/// `text` without the password of any PostgreSQL URL in it.
pub(in crate::cli) fn hide_passwords(text: &str) -> String {
    text.split_inclusive(char::is_whitespace)
        .map(hide_in_word)
        .collect()
}

fn hide_in_word(word: &str) -> String {
    let lower = word.to_ascii_lowercase();
    let schemes = ["postgres://", "postgresql://"].into_iter();
    let start = schemes
        .filter_map(|scheme| Some(lower.find(scheme)? + scheme.len()))
        .min();
    let Some((before, rest)) = start.and_then(|at| word.split_at_checked(at)) else {
        return word.to_owned();
    };
    // The last `@` ends the credentials, because people leave it unescaped in passwords.
    let credentials = rest.rsplit_once('@').and_then(|(login, host)| {
        let (user, _) = login.split_once(':')?;
        Some(format!("{user}:{HIDDEN}@{host}"))
    });
    let rest = credentials.as_deref().unwrap_or(rest);
    match rest.split_once("password=") {
        Some((head, value)) => {
            let quoted = value.trim_end().trim_end_matches(['\'', '"', '`', ':']);
            let tail = value.strip_prefix(quoted).unwrap_or_default();
            format!("{before}{head}password={HIDDEN}{tail}")
        }
        None => format!("{before}{rest}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_password_of_a_database_url_is_hidden() {
        for (text, shown) in [
            (
                "bad 'postgres://u:p@s:s@db:5432/x' here",
                "bad 'postgres://u:***@db:5432/x' here",
            ),
            ("k=PostgreSQL://u:p@db", "k=PostgreSQL://u:***@db"),
            (
                "'postgres://db/x?password=p&a=b' is",
                "'postgres://db/x?password=***' is",
            ),
            ("at postgres://u@db:5432/x\n", "at postgres://u@db:5432/x\n"),
        ] {
            assert_eq!(hide_passwords(text), shown);
        }
    }
}
