//! libpq's password file, whose lines are `host:port:database:user:password`.

use std::path::Path;

use super::parts::{Host, Parts};

/// The password of the first line that matches.
pub(super) fn read(path: &Path, parts: &Parts, host: &Host) -> Result<Option<String>, String> {
    let unusable = |error| format!("cannot use the password file {}: {error}", path.display());
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt;
        if path.metadata().map_err(unusable)?.permissions().mode() & 0o077 != 0 {
            return Err(unusable(std::io::Error::other("its mode must be 0600")));
        }
    }
    let text = overlane_os::text::read(path).map_err(unusable)?;
    let user = parts.user.as_deref().unwrap_or_default();
    let (port, database) = (host.port.to_string(), parts.database.as_deref());
    let find = |name: &str| find(&text, [name, &port, database.unwrap_or(user), user]);
    Ok(find(&host.name).or_else(|| host.is_socket().then(|| find("localhost"))?))
}

pub(crate) fn find(text: &str, wanted: [&str; 4]) -> Option<String> {
    let mut lines = text.lines().filter(|line| !line.starts_with('#'));
    lines.find_map(|line| {
        let mut letters = line.chars();
        for wanted in wanted {
            let is_wildcard = letters.as_str().starts_with("*:");
            if field(&mut letters) != wanted && !is_wildcard {
                return None;
            }
        }
        Some(field(&mut letters)).filter(|it| !it.is_empty())
    })
}

fn field(letters: &mut std::str::Chars<'_>) -> String {
    let mut field = String::new();
    while let Some(letter) = letters.next().filter(|it| *it != ':') {
        field.push(match letter {
            '\\' => letters.next().unwrap_or('\\'),
            other => other,
        });
    }
    field
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_matching_line_gives_the_password() {
        let text = "#h:1:d:u:no\nh:2:d:u:no\n\\*:*:*:*:no\n\\:\\:1:*:d:u:a\\:b\\\\\n*:*:*:u:last";
        assert_eq!(find(text, ["::1", "1", "d", "u"]).unwrap(), "a:b\\");
        assert_eq!(find(text, ["h", "1", "d", "u"]).unwrap(), "last");
        assert_eq!(find(text, ["h", "1", "d", "other"]), None);
    }
}
