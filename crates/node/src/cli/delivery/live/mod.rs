//! `send --live` and `recv --live`.

mod recv;
mod send;

use super::failed;
pub(in crate::cli) use recv::recv_live;
pub(in crate::cli) use send::send_live;

const PATH: &str = "/v1/live";
