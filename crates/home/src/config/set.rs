//! Setting one key in the configuration file.

use toml_edit::Value;

use super::spec::{KeySpec, Kind};
use super::write::edited;
use super::{Config, RawFile, Sources, key, layers, managed, values, written};
use crate::files::PRIVATE;
use crate::{HomeDir, HomeError};

impl HomeDir {
    /// Sets the key `name` in `config.toml`, keeping the rest of the file. `text` is read as the
    /// value of a flag. Returns whether the file changed; a running node does not read it again.
    ///
    /// Errors elsewhere in the file do not prevent this, so they can be corrected one by one.
    ///
    /// # Errors
    /// [`HomeError::Setting`] if the key or value is invalid or would make a valid file invalid,
    /// [`HomeError::Config`] if the file is not TOML, or an I/O error.
    pub fn set_config(&self, name: &str, text: &str) -> Result<bool, HomeError> {
        let refused = |cause: String| HomeError::Setting {
            origin: "config set".to_owned(),
            cause,
        };
        let spec = key(name.trim()).map_err(refused)?;
        let value = value_of(spec, text).map_err(|it| refused(format!("{}: {it}", spec.name)))?;
        self.require_account()?;
        // A file that root wrote would be unreadable for the home's owner.
        self.check_folder()?;
        let path = self.config_path();
        let RawFile { text: before, mode } = written(&path)?;
        let (table, last) = match spec.name.split_once('.') {
            Some((table, last)) => (Some(table), last),
            None => (None, spec.name),
        };
        let after = edited(&before, &path, table, last, Some(value))?;
        if after == before {
            return Ok(false);
        }
        let resolve = |text: &str| layers::resolve(text, &path, &Sources::default());
        let mode = match resolve(&after) {
            Ok(settings) if !settings.has_credential_in(&path) => mode,
            Err(errors) if resolve(&before).is_ok() => {
                return Err(match errors.into_iter().next() {
                    // The line would be that of a file that is not written.
                    Some(HomeError::Config { cause, .. }) => refused(cause),
                    other => other.unwrap_or(HomeError::Nowhere),
                });
            }
            _ => PRIVATE,
        };
        managed::save(&path, &after, mode).map(|()| true)
    }
}

/// The valid value that `text` stands for.
fn value_of(spec: &KeySpec, text: &str) -> Result<Value, String> {
    let text = text.trim();
    // A value that was copied from a file, or typed into cmd.exe, still has its quotes.
    let unquoted = |quote: char| text.strip_prefix(quote)?.strip_suffix(quote);
    let text = unquoted('"').or_else(|| unquoted('\'')).unwrap_or(text);
    let value = match (spec.kind, text.replace('_', "").parse::<i64>()) {
        (Kind::Number(..), Ok(number)) => Value::from(number),
        // The node may start in another directory.
        _ if spec.is_path && !text.is_empty() && !text.contains("://") => {
            let path = std::path::absolute(text).map_err(|it| it.to_string())?;
            Value::from(path.display().to_string())
        }
        _ => values::from_text(spec, text).map_err(|it| it.cause)?,
    };
    values::set(&mut Config::default(), spec, &value).map_err(|it| it.cause)?;
    Ok(value)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use overlane_core::Coded;
    use overlane_core::identity::Account;

    use super::super::keys::Key;
    use super::super::{KEYS, Origin};
    use super::*;
    use crate::KeyLock;

    fn home(dir: &tempfile::TempDir) -> HomeDir {
        let (home, account) = (HomeDir::at(dir.path()), Account::ed25519([3; 32].into()));
        home.init(&account.unwrap(), &Config::default(), &KeyLock::Open)
            .unwrap();
        home
    }

    #[test]
    #[ignore = "slow"]
    fn every_key_can_be_set_however_the_file_is_written() {
        let new = Config::default().to_toml();
        for file in [
            new.as_str(),
            "",
            "\u{feff}# mine\r\n[links]\r\n# here\r\nmax = 9\r\n[postgres]\r\n[[ice.servers]]\r\nurl = \"stun:a\"\r\n",
            "queue.max_bytes = 9000\n[links]\n# one\n[queue]\n[links]\nmax = 9 # two\n",
            "links = { max = 9 }\n[[quota.peers]]\ndid = \"0f1e2d3c4b5a69788796a5b4c3d2e1f00f1e2d3c\"\n",
        ] {
            let dir = tempfile::tempdir().unwrap();
            let home = home(&dir);
            fs::write(home.config_path(), file).unwrap();
            for spec in KEYS.iter().filter(|it| it.key != Key::HttpCaFile) {
                let text = match spec.kind {
                    Kind::Text(_, example) => example.to_owned(),
                    Kind::Word(words) => words[0].to_owned(),
                    Kind::Number(least, _) => least.to_string(),
                    Kind::List(..) | Kind::Tables(..) => "[]".to_owned(),
                };
                home.set_config(spec.name, &text).unwrap();
                assert!(!home.set_config(spec.name, &text).unwrap(), "{}", spec.name);
                let settings = home.settings(&Sources::default()).unwrap();
                let setting = settings.all().find(|it| it.name == spec.name).unwrap();
                assert!(matches!(setting.origin, Origin::File { .. }), "{setting:?}");
            }
            let after = fs::read_to_string(home.config_path()).unwrap();
            for comment in file.lines().filter_map(|it| it.split_once("# ")) {
                assert!(after.contains(comment.1), "{comment:?}");
            }
        }
    }

    #[test]
    fn a_refused_value_changes_nothing_and_a_broken_file_can_be_corrected() {
        let dir = tempfile::tempdir().unwrap();
        let home = home(&dir);
        for (name, text) in [
            ("link.max", "9"),
            ("links.max", "many"),
            ("links.max", "0"),
            ("name", "a\nlisten = 1"),
            ("http.ca_file", "missing.pem"),
        ] {
            let error = home.set_config(name, text).unwrap_err();
            assert_eq!(error.code(), "home/setting", "{name}");
            let file = fs::read_to_string(home.config_path()).unwrap();
            assert_eq!(file, Config::default().to_toml());
        }
        fs::write(home.config_path(), "links.max = 0\nqueue.max_bytes = 1\n").unwrap();
        home.set_config("links.max", "9").unwrap();
        home.set_config("queue.max_bytes", "\"64MiB\"").unwrap();
        let settings = home.settings(&Sources::default()).unwrap();
        assert_eq!(settings.config.limits.links_max, 9);
        assert_eq!(settings.config.queues.queue_bytes, 64 << 20);
    }
}
