//! A guest in the room scenarios.

use std::collections::BTreeMap;
use std::env::var;
use std::io::{self, Write};

use overlane_node::objects::{MethodResult, Object, ObjectError, Remote};
use overlane_node::{Coded, Node};

pub(crate) type Values = (
    Option<bool>,
    u64,
    i64,
    Vec<f64>,
    String,
    BTreeMap<u8, String>,
    Result<u8, ()>,
);

/// One write, so that concurrent lines do not mix.
pub(crate) fn report(line: &str) -> io::Result<()> {
    io::stderr().write_all(format!("{line}\n").as_bytes())
}

struct Guest {
    node: Node,
    name: String,
    room: Remote,
    seat: Option<Remote>,
}

impl Guest {
    async fn run(&mut self, command: &str) -> Result<(), ObjectError> {
        match (command, &self.seat) {
            ("join", _) => {
                let listener = Object::new(self.name.clone()).method(
                    "heard",
                    async |name, (from, text): (String, String)| {
                        Ok(report(&format!("{name} heard {from} {text}"))?)
                    },
                );
                let listener = self.node.objects().export(listener).await?;
                self.seat = Some(self.room.call("join", (&self.name, listener)).await?);
            }
            ("say", Some(seat)) => {
                for number in 0..9 {
                    seat.notify("say", number.to_string()).await?;
                }
                seat.call::<()>("say", "9").await?;
            }
            ("echo", _) => {
                let (text, map) = (
                    "\u{feff}é".to_owned(),
                    BTreeMap::from([(1, "one".to_owned())]),
                );
                let values: Values = (None, u64::MAX, -7, vec![20.0, 1.5, 0.1], text, map, Ok(3));
                assert_eq!(self.room.call::<Values>("echo", &values).await?, values);
            }
            ("leave", _) => self.seat = None,
            ("remove", seat) => self.room.call::<()>("remove", seat).await?,
            (method, _) => self.room.call::<()>(method, &self.name).await?,
        }
        Ok(())
    }
}

#[tokio::main]
pub(crate) async fn main() -> MethodResult<()> {
    let node = Node::open(var("OVERLANE_HOME")?).await?;
    let room = node.objects().redeem(&var("ROOM_TICKET")?.parse()?).await?;
    let mut guest = Guest {
        node,
        name: var("ROOM_GUEST")?,
        room,
        seat: None,
    };
    for command in io::stdin().lines() {
        let outcome = guest.run(&command?).await;
        let outcome = outcome.map_or_else(
            |error| format!("{} {error}", error.code()),
            |()| "ok".to_owned(),
        );
        report(&format!("{} done {outcome}", guest.name))?;
    }
    Ok(())
}
