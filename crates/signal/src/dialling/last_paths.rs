//! Remembers how each node was last reached, so that a short run does not repeat a slow search.
//!
//! Invariant: a path only adds an attempt to a dial, or moves one forward. A stale one therefore keeps no node from
//! linking.

use std::net::IpAddr;
use std::time::Duration;

use overlane_core::Did;
use overlane_core::ring::TICKET_URLS_MAX;
use overlane_core::wire::cbor::record;

use crate::http::URL_MAX_BYTES;
use crate::url::NodeUrl;

const VERSION: u8 = 1;

/// The most paths. The one that has been unchanged for longest is evicted.
const PATHS_MAX: usize = 64;

const SOURCE_MAX_BYTES: usize = TICKET_URLS_MAX * (URL_MAX_BYTES + 1);

/// How long a resolver may take before the last address is tried too. A prompt answer thus always wins.
pub const RESOLVER_HEAD_START: Duration = Duration::from_millis(250);

/// How long a WebSocket that is dialled at once follows the WebRTC offer.
///
/// The newer of two offers replaces the other's handshake. WebRTC therefore offers first, and goes on if the WebSocket
/// fails or hangs.
pub const WEBSOCKET_LAG: Duration = Duration::from_millis(20);

record! {
    /// The paths that differ from a dial's defaults, which are the first URL, an address in that URL, and WebRTC.
    ///
    /// A source is the text that is dialled: one URL, or the alternative URLs of one node. Each `note_` method returns
    /// whether anything has changed, and so needs saving.
    #[derive(Debug, Clone, Default, PartialEq, Eq)]
    pub struct LastPaths(Vec<Path> [max PATHS_MAX]): [VERSION] else "version of the last paths";
}

record! {
    #[derive(Debug, Clone, Default, PartialEq, Eq)]
    struct Path {
        source: String,
        answer: Option<Answer>,
        needs_websocket: bool,
    }
}

record! {
    /// Where the last signed answer came from.
    #[derive(Debug, Clone, PartialEq, Eq)]
    struct Answer {
        /// In canonical form.
        url: String,
        peer: Did,
        /// What the name in the URL resolved to.
        address: Option<IpAddr>,
    }
}

impl LastPaths {
    /// An upper bound on the size of its encoding.
    pub const ENCODED_MAX_BYTES: usize = PATHS_MAX * (SOURCE_MAX_BYTES + 2 * URL_MAX_BYTES);

    /// Moves the URL that last answered to the front.
    pub fn sort_urls(&self, source: &str, urls: &mut [NodeUrl]) {
        if let Some(answer) = self.path(source).and_then(|path| path.answer.as_ref())
            && let Some(index) = urls.iter().position(|url| url.to_string() == answer.url)
            && let Some(front) = urls.get_mut(..=index)
        {
            front.rotate_right(1);
        }
    }

    /// The address that the name in `url` last had, and the node that answered there. No other node counts at that
    /// address, which may have been reassigned.
    pub fn address_of(&self, url: &NodeUrl) -> Option<(IpAddr, Did)> {
        let url = url.to_string();
        let answers = self.0.iter().rev().filter_map(|path| path.answer.as_ref());
        answers
            .filter(|answer| answer.url == url)
            .find_map(|answer| Some((answer.address?, answer.peer)))
    }

    /// Whether a dial opens a WebSocket at once, beside WebRTC.
    pub fn needs_websocket(&self, source: &str) -> bool {
        self.path(source).is_some_and(|path| path.needs_websocket)
    }

    /// `peer` has signed an answer at `url`, to which the node connected at `address`.
    pub fn note_answer(
        &mut self,
        source: &str,
        url: &NodeUrl,
        peer: Did,
        address: Option<IpAddr>,
    ) -> bool {
        let address = address.filter(|_| url.address().is_none() && !url.is_local());
        let url = url.to_string();
        let urls = NodeUrl::parse_list(source).unwrap_or_default();
        let is_first = urls.first().is_none_or(|first| first.to_string() == url);
        let answer = (address.is_some() || !is_first).then_some(Answer {
            url,
            peer,
            address: address.map(|address| address.to_canonical()),
        });
        self.update(source, |path| path.answer = answer)
    }

    /// A link has opened.
    pub fn note_link(&mut self, source: &str, is_websocket: bool) -> bool {
        self.update(source, |path| path.needs_websocket = is_websocket)
    }

    /// A run has ended with something to hand over, after an answer but before the link. Its next run may be as short.
    pub fn note_unfinished(&mut self, source: &str) -> bool {
        self.update(source, |path| path.needs_websocket = true)
    }

    /// A resolver has answered after its head start.
    pub fn note_resolved(&mut self, url: &NodeUrl, addresses: &[IpAddr]) -> bool {
        let url = url.to_string();
        let mut has_changed = false;
        for answer in self.0.iter_mut().filter_map(|path| path.answer.as_mut()) {
            let is_stale = |known: &mut IpAddr| answer.url == url && !addresses.contains(known);
            has_changed |= answer.address.take_if(is_stale).is_some();
        }
        has_changed
    }

    /// The source is no longer dialled.
    pub fn note_removed(&mut self, source: &str) -> bool {
        self.update(source, |path| {
            path.answer = None;
            path.needs_websocket = false;
        })
    }

    fn path(&self, source: &str) -> Option<&Path> {
        self.0.iter().find(|path| path.source == source)
    }

    fn update(&mut self, source: &str, change: impl FnOnce(&mut Path)) -> bool {
        let default = Path {
            source: source.to_owned(),
            ..Path::default()
        };
        let old = self.path(source).unwrap_or(&default);
        let mut new = old.clone();
        change(&mut new);
        if new == *old || source.len() > SOURCE_MAX_BYTES {
            return false;
        }
        self.0.retain(|path| path.source != source);
        if new != default {
            self.0.push(new);
        }
        if self.0.len() > PATHS_MAX {
            self.0.remove(0);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use overlane_core::wire::cbor::{from_slice, to_vec};

    use super::*;

    const PEER: Did = Did([1; 20]);
    const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 7));
    const SOURCE: &str = "http://10.0.0.1:7420,http://10.0.0.2:7420,https://hub.example";

    fn urls() -> Vec<NodeUrl> {
        NodeUrl::parse_list(SOURCE).unwrap()
    }

    #[test]
    fn law_a_path_reorders_the_urls_and_removes_none() {
        for (answered, order) in [(0, [0, 1, 2]), (1, [1, 0, 2]), (2, [2, 0, 1])] {
            let mut paths = LastPaths::default();
            paths.note_answer(SOURCE, &urls()[answered], PEER, Some(ADDRESS));
            let mut sorted = urls();
            paths.sort_urls(SOURCE, &mut sorted);
            assert_eq!(sorted, order.map(|index| urls()[index].clone()));
        }
    }

    #[test]
    fn only_a_change_needs_saving() {
        let mut paths = LastPaths::default();
        assert!(!paths.note_answer(SOURCE, &urls()[0], PEER, Some(ADDRESS)));
        assert!(!paths.note_link(SOURCE, false));
        for is_new in [true, false] {
            assert_eq!(
                paths.note_answer(SOURCE, &urls()[2], PEER, Some(ADDRESS)),
                is_new
            );
            assert_eq!(paths.note_link(SOURCE, true), is_new);
        }
        assert_eq!(from_slice(&to_vec(&paths)), Ok(paths.clone()));
        assert!(paths.note_removed(SOURCE));
        assert_eq!(paths, LastPaths::default());
    }

    #[test]
    fn a_resolver_overrules_an_address_and_webrtc_a_websocket() {
        let mut paths = LastPaths::default();
        let named = &urls()[2];
        paths.note_answer(SOURCE, named, PEER, Some(ADDRESS));
        assert!(!paths.note_resolved(named, &[ADDRESS]));
        assert_eq!(paths.address_of(named), Some((ADDRESS, PEER)));
        assert!(paths.note_resolved(named, &[[192, 0, 2, 8].into()]));
        assert_eq!(paths.address_of(named), None);

        assert!(paths.note_unfinished(SOURCE) && paths.needs_websocket(SOURCE));
        assert!(paths.note_link(SOURCE, false) && !paths.needs_websocket(SOURCE));
    }

    #[test]
    fn the_paths_are_bounded() {
        let mut paths = LastPaths::default();
        let source = |number: usize| format!("{number:0>SOURCE_MAX_BYTES$}");
        for number in 0..=PATHS_MAX {
            assert!(paths.note_link(&source(number), true));
        }
        assert!(!paths.needs_websocket(&source(0)) && paths.needs_websocket(&source(1)));
        assert!(!paths.note_link(&format!("{}0", source(0)), true));
        assert!(to_vec(&paths).len() <= LastPaths::ENCODED_MAX_BYTES);
    }
}
