//! Groups on virtual time: replication, access control, and behaviour when nodes lie, crash or run
//! out of disk.

mod alone;
mod audits;
mod bounds;
mod clocks;
mod durable;
mod feed;
mod first_sync;
mod fixture;
mod homes;
mod hostile;
mod invitations;
mod key_rule;
mod keys;
mod latest;
mod leaves;
mod members;
mod order;
mod parts;
mod plans;
mod posts;
mod presence;
mod restores;
mod retention;
mod room;
mod scenes;
mod slow_paths;
mod standing;
mod starts;
mod tables;
mod tags;
mod unshared;
