//! Nodes embedded in one process, over real WebRTC.

mod over_webrtc;
mod policy;
mod refs_embed;
mod ring_webrtc;
mod rough_net;
mod watched;
