//! The log filter.

use std::str::FromStr;

use tracing_subscriber::filter::{LevelFilter, Targets};

/// The prefix of the log targets of Overlane's own crates.
const OWN_TARGETS: &str = "overlane";

/// A dependency's target that is silent unless the filter names it. It logs every failed ICE path
/// through a TURN server as an error, and the node already reports the server's state.
pub(super) const QUIET_TARGET: &str = "webrtc::peer_connection::transport::turn_relayer";

/// A log filter: a level, or levels per target, as in `info,overlane_node::link=debug`.
///
/// A bare level applies only to the node's own messages. Dependencies warn about conditions that
/// the node handles, so they log only errors unless they are named, as in `warn,rtc=debug`.
#[derive(Debug, Clone, PartialEq)]
pub struct LogFilter {
    text: String,
    /// Boxed, because it takes several hundred bytes and is rarely used.
    targets: Box<Targets>,
}

impl LogFilter {
    /// The filter, for a subscriber.
    pub fn targets(&self) -> Targets {
        Targets::clone(&self.targets)
    }

    /// The filter's original text.
    pub fn text(&self) -> &str {
        &self.text
    }
}

impl Default for LogFilter {
    fn default() -> Self {
        Self {
            text: "warn".to_owned(),
            targets: Box::new(own(&Targets::new().with_default(LevelFilter::WARN))),
        }
    }
}

impl FromStr for LogFilter {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = |cause: String| format!("invalid log filter \"{text}\": {cause}");
        // A bare target is more likely a misspelt level, and would silence every other target.
        let bare = |part: &&str| match part.rsplit_once('=') {
            Some((_, level)) => level.is_empty(),
            None => part.parse::<LevelFilter>().is_err(),
        };
        if let Some(part) = text.split(',').find(bare) {
            return Err(wrong(format!("\"{part}\" is not a level or TARGET=LEVEL")));
        }
        let targets: Targets = text
            .parse()
            .map_err(|error: tracing_subscriber::filter::ParseError| wrong(error.to_string()))?;
        Ok(Self {
            text: text.to_owned(),
            targets: Box::new(own(&targets)),
        })
    }
}

/// Applies the default level to Overlane's targets only. Other targets default to errors.
fn own(targets: &Targets) -> Targets {
    let level = targets.default_level().unwrap_or(LevelFilter::OFF);
    Targets::new()
        .with_default(level.min(LevelFilter::ERROR))
        .with_target(QUIET_TARGET, LevelFilter::OFF)
        .with_target(OWN_TARGETS, level)
        .with_targets(aliased(targets))
        .with_targets(targets.iter())
}

/// Public module paths of `overlane-node`, and the targets that their code logs under.
const ALIASES: [(&str, &str); 6] = [
    ("overlane_node", "overlane_runtime"),
    ("overlane_node::api", "overlane_daemon::api"),
    ("overlane_node::link", "overlane_link"),
    ("overlane_node::logs", "overlane_daemon::logs"),
    ("overlane_node::peer", "overlane_peer"),
    ("overlane_node::policy", "overlane_peer::policy"),
];

/// Public module paths of other crates whose code logs under another target.
const INNER_ALIASES: [(&str, &str); 7] = [
    ("overlane_peer::groups", "overlane_groups"),
    ("overlane_peer::inbox", "overlane_mailstore"),
    ("overlane_peer::inbox", "overlane_peer::mail"),
    ("overlane_peer::membership", "overlane_policy::membership"),
    ("overlane_peer::policy", "overlane_policy"),
    ("overlane_peer::refs", "overlane_refs"),
    ("overlane_runtime::home", "overlane_home"),
];

/// Translates directives that name public paths. More specific ones come last and win.
fn aliased(targets: &Targets) -> Vec<(String, LevelFilter)> {
    let named = || targets.iter().map(|(name, level)| (name.to_owned(), level));
    let mut translated = translate(named().collect(), &ALIASES);
    let all = translated.iter().cloned().chain(named()).collect();
    translated.extend(translate(all, &INNER_ALIASES));
    translated
}

fn translate(
    mut named: Vec<(String, LevelFilter)>,
    aliases: &[(&str, &str)],
) -> Vec<(String, LevelFilter)> {
    named.sort_by_key(|(name, _)| name.len());
    let mut translated = Vec::new();
    for (name, level) in named {
        for &(path, target) in aliases {
            match name.strip_prefix(path) {
                Some(rest) => translated.push((format!("{target}{rest}"), level)),
                None if path.starts_with(&name) && !target.starts_with(&name) => {
                    translated.push((target.to_owned(), level));
                }
                None => {}
            }
        }
    }
    translated
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    #[test]
    fn filters_on_public_paths_reach_the_crates_behind_them() {
        let debugs = |filter: &str, target| {
            let targets = filter.parse::<LogFilter>().unwrap().targets();
            targets.would_enable(target, &Level::DEBUG)
        };
        let link = "warn,overlane_node::link=debug";
        assert!(debugs(link, "overlane_link::driver"));
        assert!(!debugs(link, "overlane_peer::ring"));
        let all_but_link = "overlane_node::link=warn,overlane_node=debug";
        assert!(!debugs(all_but_link, "overlane_link::driver"));
        assert!(debugs(all_but_link, "overlane_peer::ring"));
        assert!(debugs(all_but_link, "overlane_daemon::api::server"));
        assert!(debugs(all_but_link, "overlane_runtime::runtime"));
        assert!(!debugs(all_but_link, "overlane_core::replay"));
        assert!(debugs(
            "overlane_node::peer::ring=debug",
            "overlane_peer::ring::requests"
        ));
        assert!(debugs(all_but_link, "overlane_groups::rosters"));
        assert!(debugs("overlane_peer=debug", "overlane_refs::calls"));
        for path in [
            "overlane_node",
            "overlane_node::home",
            "overlane_runtime::home::encryption",
        ] {
            assert!(debugs(
                &format!("{path}=debug"),
                "overlane_home::encryption"
            ));
        }
        assert!(!debugs(link, "overlane_home::encryption"));
        let inbox = "overlane_node::peer::inbox=debug";
        assert!(debugs(inbox, "overlane_peer::mail::sender"));
        assert!(!debugs(inbox, "overlane_groups"));
    }
}
