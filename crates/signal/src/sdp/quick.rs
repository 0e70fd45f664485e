//! The quick handshake of two native nodes: DTLS travels within ICE's checks (SPED, draft-hancke-webrtc-sped), and
//! SCTP's INIT within the descriptions (SNAP, draft-hancke-tsvwg-snap).
//!
//! Both are drafts, so their own attributes never leave the node or enter it. One versioned line stands for them, and
//! a peer that does not know that line sees an ordinary description.

/// Announces version 1; the INIT chunk follows in base64. A library whose drafts differ on the wire needs version 2.
const QUICK: &str = "a=x-overlane-quick:1 ";

const SCTP_INIT: &str = "a=sctp-init:";
const ICE_OPTIONS: &str = "a=ice-options:";
const SPED: &str = "sped";

/// Replaces the drafts' attributes in the library's description with the announcement.
pub fn announce(local: &str) -> String {
    let mut text = String::new();
    for line in local.lines() {
        if let Some(init) = line.strip_prefix(SCTP_INIT) {
            text += &format!("{QUICK}{init}\r\n");
        } else if let Some(options) = line.strip_prefix(ICE_OPTIONS) {
            let others = Vec::from_iter(options.split(' ').filter(|option| *option != SPED));
            if !others.is_empty() {
                text += &format!("{ICE_OPTIONS}{}\r\n", others.join(" "));
            }
        } else {
            text += &format!("{line}\r\n");
        }
    }
    text
}

/// Adds the drafts' attributes to `checked`, the text for the library, if the peer's description announces them.
pub fn accept(remote: &str, checked: String) -> String {
    let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte);
    let init = remote.lines().find_map(|line| line.strip_prefix(QUICK));
    let Some(init) = init.filter(|init| init.bytes().all(is_base64)) else {
        return checked;
    };
    // Behind a NAT only the dialler's first check arrives, so the dialler is the DTLS client.
    let text = checked.replace("\na=setup:actpass\r", "\na=setup:active\r");
    format!("{text}{SCTP_INIT}{init}\r\n{ICE_OPTIONS}{SPED}\r\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: &str = "v=0\r\na=setup:actpass\r\n";
    const DRAFTS: &str = "a=sctp-init:AQ+/AA==\r\na=ice-options:sped\r\n";

    #[test]
    fn the_announcement_stands_for_both_drafts() {
        let offer = announce(&format!("{PLAIN}{DRAFTS}"));
        assert_eq!(offer, format!("{PLAIN}a=x-overlane-quick:1 AQ+/AA==\r\n"));
        assert_eq!(
            accept(&offer, PLAIN.into()),
            format!("v=0\r\na=setup:active\r\n{DRAFTS}")
        );
        assert_eq!(
            announce("a=ice-options:trickle sped\r\n"),
            "a=ice-options:trickle\r\n"
        );
    }

    #[test]
    fn nothing_else_turns_the_drafts_on() {
        for remote in [
            DRAFTS,
            "a=x-overlane-quick:2 AQAA",
            "a=x-overlane-quick:10 AQAA",
            "a=x-overlane-quick:1 AQAA\ra=candidate:1",
        ] {
            assert_eq!(accept(remote, PLAIN.into()), PLAIN);
        }
    }
}
