//! The kinds of path that a link can take.

/// The way a link's datagrams take, as its two sides told it in their candidates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkPath {
    /// From socket to socket.
    Host,
    /// From socket to socket, through a NAT.
    Reflexive,
    /// By way of a TURN server.
    Relayed,
}

impl LinkPath {
    /// As it is shown.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Host => "direct",
            Self::Reflexive => "direct through a NAT",
            Self::Relayed => "relayed by a TURN server",
        }
    }
}
