//! A node's use of HTTP: signalling and WebSocket links.

use overlane_link::{LinkId, WebConfig};

use crate::{Node, NodeBuilder};

impl NodeBuilder {
    /// Sets the trusted certificate authorities and reverse proxies, and when links use a WebSocket.
    ///
    /// The default is [`WebConfig::default`], except that a node with a custom
    /// [`connector`](Self::connector) has no WebSocket links.
    pub fn web(mut self, web: WebConfig) -> Self {
        self.web = Some(web);
        self
    }
}

impl Node {
    /// Whether one of [`links`](Self::links) runs over a WebSocket instead of WebRTC.
    pub fn is_websocket(&self, link: LinkId) -> bool {
        self.parts().links.is_websocket(link)
    }
}
