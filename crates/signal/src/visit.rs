//! The attribute with which an offer asks for a visit, a link that carries only references, and an answer grants one.
//!
//! The description's signature covers it.

const ATTRIBUTE: &str = "a=x-overlane-visit:1";

/// Appends the attribute to a description if `is_visit`.
pub fn mark(sdp: String, is_visit: bool) -> String {
    if is_visit {
        format!("{}\r\n{ATTRIBUTE}\r\n", sdp.trim_end())
    } else {
        sdp
    }
}

/// Whether a description has the attribute.
pub fn is_marked(sdp: &str) -> bool {
    sdp.lines().any(|line| line == ATTRIBUTE)
}
