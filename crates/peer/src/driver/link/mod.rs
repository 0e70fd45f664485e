//! The parts of a link that need no I/O. The native links and those of a browser both build on them.

pub mod credential;
pub mod error;
pub mod fallback;
pub mod handshake;
pub mod http;
pub mod listening;
pub mod path;
pub mod sdp;
pub mod transport;
pub mod url;
