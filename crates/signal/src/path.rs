//! The kinds of path that a link can take.

/// The path of a link's datagrams, according to the candidates of its two ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum LinkPath {
    /// From socket to socket.
    Host,
    /// From socket to socket, through a NAT.
    Reflexive,
    /// Through a TURN server.
    Relayed,
}

impl LinkPath {
    /// A human-readable description.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Host => "direct",
            Self::Reflexive => "direct through a NAT",
            Self::Relayed => "relayed by a TURN server",
        }
    }
}
