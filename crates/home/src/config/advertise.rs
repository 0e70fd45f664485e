//! Adding a host to `links.advertise` in the configuration file.

use overlane_link::network::{ADVERTISED_MAX, Host};

use super::Sources;
use super::write::write_list;
use crate::{HomeDir, HomeError};

impl HomeDir {
    /// Adds `host` to `links.advertise`, keeping the rest of the file. Returns `false` if the list is full.
    ///
    /// # Errors
    /// As [`HomeDir::config`], or if the file cannot be written.
    pub fn advertise(&self, host: Host) -> Result<bool, HomeError> {
        self.check_held()?;
        let mut hosts = self.settings(&Sources::default())?.config.advertised;
        if !hosts.contains(&host) {
            hosts.push(host);
        }
        if hosts.len() > ADVERTISED_MAX {
            return Ok(false);
        }
        let hosts: Vec<_> = hosts.iter().map(Host::to_string).collect();
        write_list(&self.config_path(), Some("links"), "advertise", &hosts)?;
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::Config;

    #[test]
    fn hosts_are_saved_however_the_table_is_written() {
        for links in [
            "",
            "links.max = 9",
            "links = { max = 9 }",
            "[links]\nadvertise = []",
        ] {
            let dir = tempfile::tempdir().unwrap();
            let home = HomeDir::at(dir.path());
            fs::write(home.config_path(), format!("network = 7 # mine\n{links}\n")).unwrap();
            let before = home.config().unwrap();
            let host = |n| format!("2001:db8::{n}").parse::<Host>().unwrap();
            for n in 0..=ADVERTISED_MAX {
                assert_eq!(home.advertise(host(n)).unwrap(), n < ADVERTISED_MAX);
            }
            let after = home.settings(&Sources::default()).unwrap();
            assert_eq!(
                after.config.advertised,
                Vec::from_iter((0..ADVERTISED_MAX).map(host))
            );
            let advertised = before.advertised.clone();
            assert_eq!(
                Config {
                    advertised,
                    ..after.config
                },
                before
            );
            assert!(
                fs::read_to_string(home.config_path())
                    .unwrap()
                    .contains("# mine")
            );
        }
    }
}
