//! Nodes embedded in one process, over real WebRTC.

mod fast_path;
mod over_webrtc;
mod policy;
mod refs_embed;
mod ring_webrtc;
mod rough_net;
mod watched;
