//! The protocol number and the release that every offer and answer states.
//!
//! Both are attributes of the session description, so its signature covers them on every signalling path.

/// The protocol of this release. Two nodes link only if their numbers are equal.
pub const NUMBER: u32 = 3;

/// The name of this release.
pub const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// The protocol of a node that states none.
pub const NUMBER_UNSTATED: u32 = 1;

const NUMBER_ATTRIBUTE: &str = "a=x-overlane-protocol:";
const RELEASE_ATTRIBUTE: &str = "a=x-overlane-version:";

const RELEASE_MAX_BYTES: usize = 32;

/// Appends this node's protocol and release to a description.
pub fn announce(sdp: &str) -> String {
    let sdp = sdp.trim_end();
    format!("{sdp}\r\n{NUMBER_ATTRIBUTE}{NUMBER}\r\n{RELEASE_ATTRIBUTE}{RELEASE}\r\n")
}

/// The protocol of a description's author. A malformed number counts as none.
pub fn number(sdp: &str) -> u32 {
    let stated = value(sdp, NUMBER_ATTRIBUTE).and_then(|text| text.parse().ok());
    stated.unwrap_or(NUMBER_UNSTATED)
}

/// The release that a description's author claims. A malformed claim counts as none.
pub fn release(sdp: &str) -> Option<String> {
    let claimed = value(sdp, RELEASE_ATTRIBUTE)?;
    is_release(claimed).then(|| claimed.to_owned())
}

/// Whether [`release`] can return `text`, which is then one word without control characters.
pub fn is_release(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".+-".contains(&byte);
    (1..=RELEASE_MAX_BYTES).contains(&text.len()) && text.bytes().all(is_allowed)
}

/// Says what `peer` runs, and which of the two nodes to upgrade. The text is true at both ends, so it names each.
pub fn difference(own: &str, peer: &str, number: u32, release: Option<&str>) -> String {
    let is_older = number < NUMBER;
    let theirs = match release {
        Some(release) => format!("Overlane {release}"),
        None if is_older => "an older release".to_owned(),
        None => "a newer release".to_owned(),
    };
    let remedy = if is_older {
        format!("upgrade {peer} to Overlane {RELEASE}")
    } else {
        format!("upgrade {own} to {theirs}")
    };
    format!(
        "{peer} runs {theirs} with protocol {number}, and {own} has protocol {NUMBER}: {remedy}"
    )
}

fn value<'a>(sdp: &'a str, attribute: &str) -> Option<&'a str> {
    sdp.lines().find_map(|line| line.strip_prefix(attribute))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: &str = "v=0\r\na=sendrecv\r\n";

    #[test]
    fn golden_a_description_without_a_number_is_protocol_1() {
        let sdp = announce(PLAIN);
        let lines = format!("a=x-overlane-protocol:3\r\na=x-overlane-version:{RELEASE}\r\n");
        assert_eq!(sdp, format!("{PLAIN}{lines}"));
        assert_eq!((number(&sdp), release(&sdp).as_deref()), (3, Some(RELEASE)));
        assert_eq!((number(PLAIN), release(PLAIN)), (1, None));
        for bad in ["", "two", "-2", "2 3", "4294967298"] {
            assert_eq!(
                number(&format!("{NUMBER_ATTRIBUTE}{bad}\r\n")),
                1,
                "{bad:?}"
            );
        }
        for bad in ["", "1 online", "\u{1b}[2J", "<b>", "é", &"1".repeat(33)] {
            assert_eq!(release(&sdp.replace(RELEASE, bad)), None, "{bad:?}");
        }
    }

    #[test]
    fn the_node_with_the_lower_number_is_the_one_to_upgrade() {
        assert_eq!(
            difference("a", "b", 1, Some("0.11.0")),
            format!(
                "b runs Overlane 0.11.0 with protocol 1, and a has protocol 3: upgrade b to Overlane {RELEASE}"
            )
        );
        assert!(difference("a", "b", 1, None).starts_with("b runs an older release with"));
        assert!(difference("a", "b", 4, Some("9.0.0")).ends_with("upgrade a to Overlane 9.0.0"));
    }
}
