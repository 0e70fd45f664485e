//! Set reconciliation against honest peers, hostile peers and recorded vectors.

mod adversary;
mod common;
mod exchange;
mod plan;
mod storage;
mod vectors;
