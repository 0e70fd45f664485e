//! Reads and writes the values of the `quota` table.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use overlane_core::Did;
use overlane_peer::Quota;
use toml_edit::{Array, InlineTable, Value};

use super::values::{InvalidValue, first_value, items, parsed, quantity, wrong};

/// The most entries in `quota.peers`.
pub(super) const PEERS_MAX: usize = 1_024;

/// The keys of one entry.
pub(super) const PEER_KEYS: &[&str] = &["did", "messages_per_s", "bytes_per_s"];

/// The commented entry in a new `config.toml`.
pub(super) const PEER_EXAMPLE: &str = "# [[quota.peers]]\n\
    # did = \"0f1e2d3c4b5a69788796a5b4c3d2e1f00f1e2d3c\"\n\
    # messages_per_s = 1000\n# bytes_per_s = 0\n";

pub(super) fn read_rate(value: &Value, unit: &str) -> Result<Option<NonZeroU32>, InvalidValue> {
    let rate = u32::try_from(quantity(value, unit)?).ok();
    let cause = || {
        format!(
            "expected a whole number from 1 to {}, or 0 for no limit",
            u32::MAX
        )
    };
    rate.map(NonZeroU32::new)
        .ok_or_else(|| wrong(value, cause()))
}

pub(super) fn write_rate(rate: Option<NonZeroU32>) -> Value {
    i64::from(rate.map_or(0, NonZeroU32::get)).into()
}

pub(super) fn read_peers(value: &Value) -> Result<BTreeMap<Did, Quota>, InvalidValue> {
    let mut peers = BTreeMap::new();
    for entry in items(value)? {
        let invalid = |cause: String| wrong(first_value(entry).unwrap_or(entry), cause);
        let keys = PEER_KEYS.join(", ");
        let table = entry
            .as_inline_table()
            .ok_or_else(|| invalid(format!("expected a table with {keys}")))?;
        let (mut did, mut quota) = (None::<Did>, Quota::UNLIMITED);
        for (name, value) in table {
            match name {
                "did" => did = Some(parsed(value)?),
                "messages_per_s" => quota.messages_per_s = read_rate(value, "messages/s")?,
                "bytes_per_s" => quota.bytes_per_s = read_rate(value, "bytes/s")?,
                _ => {
                    return Err(wrong(
                        value,
                        format!("unknown key {name:?}; expected {keys}"),
                    ));
                }
            }
        }
        let did = did.ok_or_else(|| {
            invalid("missing `did`; `overlane id` prints it on the peer".to_owned())
        })?;
        if peers.insert(did, quota).is_some() {
            return Err(invalid(format!("{did} is listed twice; remove one entry")));
        }
        if peers.len() > PEERS_MAX {
            return Err(invalid(format!("too many entries (limit {PEERS_MAX})")));
        }
    }
    Ok(peers)
}

pub(super) fn write_peers(peers: &BTreeMap<Did, Quota>) -> Value {
    let entries = peers.iter().map(|(did, quota)| {
        let values = [
            did.to_string().into(),
            write_rate(quota.messages_per_s),
            write_rate(quota.bytes_per_s),
        ];
        PEER_KEYS
            .iter()
            .copied()
            .zip(values)
            .collect::<InlineTable>()
    });
    entries.collect::<Array>().into()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::super::{Config, Sources, layers};
    use super::*;

    fn parse(text: &str) -> Result<Config, String> {
        let settings = layers::resolve(text, Path::new("config.toml"), &Sources::default());
        settings
            .map(|it| it.config)
            .map_err(|errors| errors[0].to_string())
    }

    #[test]
    fn quota_keys_are_read() {
        let text = "inbox.lifetime_ms = 604800000\n[quota]\n\
            direct_messages_per_s = 1\ndirect_bytes_per_s = 2\n\
            relayed_messages_per_s = 3\nrelayed_bytes_per_s = 0\n";
        let config = parse(&format!("{text}{}", PEER_EXAMPLE.replace("# ", ""))).unwrap();
        assert_eq!(config.inbox_lifetime_ms, 604_800_000);
        let quotas = config.quotas;
        assert_eq!(quotas.direct, Quota::per_second(1, 2));
        assert_eq!(quotas.relayed, Quota::per_second(3, 0));
        assert!(quotas.peers.values().eq([&Quota::per_second(1_000, 0)]));
        assert_eq!(
            read_peers(&write_peers(&quotas.peers)).unwrap(),
            quotas.peers
        );
    }

    #[test]
    fn invalid_quota_entries_name_their_line_and_cause() {
        let entry = |number: usize| format!("[[quota.peers]]\ndid = \"{number:040x}\"\n");
        for (text, line, cause) in [
            (entry(1) + "messages_per_s = -1", 3, "0 for no limit"),
            (entry(1) + "messages_per_s = \"1KiB\"", 3, "whole number"),
            (entry(1) + "mesages = 1", 3, "messages_per_s"),
            (entry(1).repeat(2), 4, "twice"),
            (
                (0..=PEERS_MAX).map(entry).collect(),
                2 * PEERS_MAX + 2,
                "too many",
            ),
            (
                "[[quota.peers]]\nbytes_per_s = 1".into(),
                2,
                "missing `did`",
            ),
            ("[[quota.peers]]\ndid = \"zz\"".into(), 2, "40"),
            ("quota.peers = [1]".into(), 1, "expected a table"),
        ] {
            let error = parse(&text).unwrap_err();
            assert!(
                error.contains(&format!("config.toml:{line}:")) && error.contains(cause),
                "{error}"
            );
        }
    }
}
