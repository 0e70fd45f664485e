//! Hides database passwords in errors, which often quote the argument that they refuse.
//!
//! A password may contain any character, and a mistyped connection string need not escape it. Where its
//! end is uncertain, more is hidden rather than less.

use std::ops::Range;

const HIDDEN: &str = "***";

/// The ends of keywords whose values are secret, as in `sslpassword` and `PGPASSWORD`.
const KEYWORDS: [&str; 5] = ["password", "passwd", "pwd", "_secret", "_client_key"];

/// `text` without the password of any URL or connection string in it.
pub(crate) fn hide_passwords(text: &str) -> String {
    let lower = text.to_ascii_lowercase();
    let mut secrets = in_words(&lower);
    secrets.extend(in_database_url(&lower));
    secrets.extend(after_keyword(&lower));
    secrets.sort_by_key(|it| it.start);
    let (mut shown, mut end) = (String::new(), None);
    for secret in secrets {
        if end.is_none_or(|end| end < secret.start) {
            shown += text.get(end.unwrap_or(0)..secret.start).unwrap_or_default();
            shown += HIDDEN;
        }
        end = end.max(Some(secret.end));
    }
    shown + text.get(end.unwrap_or(0)..).unwrap_or_default()
}

/// From the first `:` after `start` to the last `@` before `end`. People leave `@` unescaped in passwords.
fn credentials(text: &str, Range { start, end }: Range<usize>) -> Option<Range<usize>> {
    let rest = text.get(start..end)?;
    let (colon, at) = (rest.find(':')?, rest.rfind('@')?);
    (colon < at).then(|| start + colon + 1..start + at)
}

/// `user:password@host` without white space, after any scheme or none.
fn in_words(text: &str) -> Vec<Range<usize>> {
    let mut end = 0;
    let words = text.split_inclusive(char::is_whitespace);
    let secrets = words.filter_map(|word| {
        let colon = word.find(':').filter(|&at| word.find("://") == Some(at));
        let start = end + colon.map_or(0, |at| at + 1);
        end += word.len();
        credentials(text, start..end)
    });
    secrets.collect()
}

/// After a scheme such as `postgresql+psycopg`, the password may contain white space too.
fn in_database_url(text: &str) -> Option<Range<usize>> {
    let is_in_scheme = |it: char| it.is_ascii_alphanumeric() || "+-._".contains(it);
    let (colon, _) = text.match_indices(":/").find(|(at, _)| {
        let before = text.get(..*at).unwrap_or_default();
        let scheme = before.rsplit(|it| !is_in_scheme(it)).next();
        scheme.is_some_and(|it| ["postg", "pg", "psql"].iter().any(|name| it.contains(name)))
    })?;
    credentials(text, colon + 1..text.len())
}

/// From the first secret keyword's value to the end of the quotation that it is in, or of the text.
fn after_keyword(text: &str) -> Option<Range<usize>> {
    let (sign, _) = text.match_indices(['=', ':', '%']).find(|&(at, sign)| {
        let (before, after) = text.split_at(at);
        let before = before.trim_end();
        let name = before.trim_end_matches(['"', '\'', '\\']);
        let assigns = match sign {
            // A colon also follows the word in prose, but there it is not quoted.
            ":" => name != before,
            "%" => after.starts_with("%3d"),
            _ => true,
        };
        assigns && KEYWORDS.iter().any(|it| name.ends_with(it))
    })?;
    let (before, value) = text.split_at_checked(sign + 1)?;
    let closing = open_quote(before).and_then(|quote| value.rfind(quote));
    Some(before.len()..before.len() + closing.unwrap_or(value.len()))
}

/// The quote that starts a word in `text` and does not occur again.
fn open_quote(text: &str) -> Option<char> {
    ['\'', '"', '`'].into_iter().find(|&quote| {
        let before = text.rsplit_once(quote).map(|(before, _)| before);
        before.is_some_and(|it| !it.contains(quote) && (it.is_empty() || it.ends_with(' ')))
    })
}

#[cfg(test)]
mod tests {
    use super::super::password_spellings::spellings;
    use super::*;

    #[test]
    fn only_the_password_of_a_connection_string_is_hidden() {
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
            (
                "no u:p@db/x or mysql://u:p@db",
                "no u:***@db/x or mysql://u:***@db",
            ),
            ("at postgres://u@db:5432/x\n", "at postgres://u@db:5432/x\n"),
            ("wrong password: try again", "wrong password: try again"),
        ] {
            assert_eq!(hide_passwords(text), shown);
        }
    }

    #[test]
    fn prop_no_spelling_shows_any_part_of_a_password() {
        let pieces: Vec<_> =
            "@|:|/|?|#|&|=|;|'|\"|`|\\| |\n|%|***|é|5432|://|postgres://|password="
                .split('|')
                .collect();
        for seed in 0..500_u64 {
            let mut random = overlane_core::Seeded::new(seed);
            let mut piece = || pieces[random.below(pieces.len() as u64) as usize];
            let password: String = (0..3).flat_map(|_| [piece(), "SECRET", piece()]).collect();
            for text in spellings(&password) {
                let shown = hide_passwords(&text);
                assert!(
                    !shown.contains("SECRET"),
                    "seed {seed}: {text:?} gives {shown:?}"
                );
            }
        }
    }
}
