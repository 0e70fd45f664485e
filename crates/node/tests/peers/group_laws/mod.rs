//! The groups of nodes on virtual time: who has what, who is given what, and what happens when
//! nodes lie, crash and run out of disk.

mod bounds;
mod clocks;
mod durable;
mod homes;
mod hostile;
mod keys;
mod members;
mod net;
mod plans;
mod posts;
mod retention;
mod scenes;
