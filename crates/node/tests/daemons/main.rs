//! The `overlane` program as users run it: real processes, sockets and disks.

#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod advice;
mod cli_api;
mod cli_backup;
mod cli_bench;
mod cli_config;
mod cli_daily_keys;
mod cli_delivery;
mod cli_doctor;
mod cli_encrypted_queues;
mod cli_explain;
mod cli_group;
mod cli_home;
mod cli_input;
mod cli_keys;
mod cli_live;
mod cli_logs;
mod cli_mail;
#[cfg(target_os = "linux")]
mod cli_memory;
mod cli_metrics;
mod cli_metrics_moved;
mod cli_node;
mod cli_output;
mod cli_receipt;
mod cli_refs;
mod cli_replay;
mod cli_ring;
mod cli_service;
mod cli_socket;
mod cli_start;
mod cli_tour;
mod closed;
mod contacts;
mod damaged_stores;
mod delivery_chaos;
mod embedded_delivery;
mod embedded_homes;
mod full_disk;
mod interrupted;
mod leaves;
mod lost_homes;
mod mail_daemons;
mod mail_node;
mod ports;
mod postgres;
mod private_overlay;
mod protocols;
mod sigkill;
mod stalls;
mod support;
