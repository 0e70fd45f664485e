//! The `overlane` program as users run it: real processes, sockets and disks.

#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod cli_api;
mod cli_backup;
mod cli_config;
mod cli_daily_keys;
mod cli_delivery;
mod cli_doctor;
mod cli_encrypted_queues;
mod cli_explain;
mod cli_group;
mod cli_home;
mod cli_keys;
mod cli_logs;
mod cli_mail;
mod cli_metrics;
mod cli_metrics_moved;
mod cli_node;
mod cli_receipt;
mod cli_refs;
mod cli_replay;
mod cli_ring;
mod cli_service;
mod cli_socket;
mod cli_start;
mod cli_tour;
mod delivery_chaos;
mod mail_daemons;
mod mail_node;
mod sigkill;
mod support;
