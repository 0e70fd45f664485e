//! The short program of the conformance suite, whose `team.py` defines its arguments.

use std::io::{self, Write};
use std::time::Duration;

use overlane_node::delivery::NewMessage;
use overlane_node::objects::MethodResult;
use overlane_node::{Coded, Node};
use serde_json::json;

async fn take(node: &Node, text: &str, step: &str) -> MethodResult<()> {
    let body = text.to_owned();
    match step.split_once('=') {
        Some(("join", ticket)) => {
            node.join_ticket(ticket).await?;
        }
        Some(("join-group", ticket)) => {
            node.join_group(&ticket.parse()?, None).await?;
        }
        Some(("send", name)) => {
            node.message_to(name, body).namespace(text).await?;
        }
        Some(("all", _)) => {
            let mut message = NewMessage::new(body);
            message.namespace = text.into();
            let everyone = node.members().everyone()?;
            let sent = node.outbox().send_many(everyone, message).await?;
            for recipient in sent.recipients {
                writeln!(io::stdout(), "{}", recipient.to)?;
            }
        }
        Some(("post", name)) => {
            let group = node.find_group(name).await?.ok_or("no such group")?;
            group.post(vec![body.into()]).await?;
        }
        Some(("last", name)) => {
            let group = node.find_group(name).await?.ok_or("no such group")?;
            let cursor = group.cursor_at_last().await?;
            for post in group.read_after(cursor, 10, Duration::ZERO).await?.posts {
                writeln!(io::stdout(), "{}", post.text().ok_or("unreadable post")?)?;
            }
        }
        Some((verb @ ("put" | "delete"), argument)) => {
            let (name, key) = argument.split_once(':').ok_or("expected TABLE:KEY")?;
            let table = node.find_table(name).await?.ok_or("no such table")?;
            let value = (verb == "put").then(|| body.into());
            table.write(vec![(key.to_owned(), value)]).await?;
        }
        Some(("list", name)) => {
            let table = node.find_table(name).await?.ok_or("no such table")?;
            let page = table.list("").await?;
            if page.is_current {
                writeln!(io::stdout(), "current")?;
            }
            for entry in &page.entries {
                let value = entry.text().ok_or("binary value")?;
                writeln!(io::stdout(), "{}={value}", entry.key)?;
            }
        }
        Some(("request", name)) => {
            let request = node.request(name, body).namespace(text);
            let reply = request.timeout(Duration::from_secs(30)).await?;
            io::stdout().write_all(&reply.body)?;
        }
        Some(("reply", size)) => {
            let mut receiver = node.receiver().namespace(text);
            let request = receiver.recv().await?;
            request.reply(vec![0; size.parse()?]).await?;
        }
        Some(("remove", name)) => {
            let member = node.members().resolve(name).await?;
            node.members().remove(member.did).await?;
        }
        Some(("reach", name)) => {
            node.live(text).reach(name).await?;
        }
        Some(("live", argument)) => {
            let (name, body) = argument.split_once(':').ok_or("expected NAME:BODY")?;
            if let Err(error) = node.live(text).send(name, body) {
                writeln!(io::stdout(), "{}", error.code())?;
            }
        }
        Some(("listen", count)) => {
            let mut listener = node.live(text).listen()?;
            for _ in 0..count.parse::<usize>()? {
                let message = listener.recv().await?;
                let text = str::from_utf8(&message.body)?;
                let line = json!({"text": text, "missed": message.missed});
                writeln!(io::stdout(), "{line}")?;
            }
        }
        Some(("to-group", name)) => {
            let group = node.find_group(name).await?.ok_or("no such group")?;
            let live = group.live(text);
            live.reach().await?;
            live.send(text)?;
        }
        Some(("from-group", name)) => {
            let group = node.find_group(name).await?.ok_or("no such group")?;
            let message = group.live(text).listen()?.recv().await?;
            let line = json!({"text": message.text(), "missed": message.missed});
            writeln!(io::stdout(), "{line}")?;
        }
        Some(("watch", name)) => {
            let group = node.find_group(name).await?.ok_or("no such group")?;
            let mut presence = group.presence()?;
            let mut markers = 0;
            while markers < 2 {
                let change = presence.next().await?;
                markers += usize::from(change.name() == "current");
                let member = change.member().map(|member| member.to_string());
                let line = json!({"change": change.name(), "member": member});
                writeln!(io::stdout(), "{line}")?;
            }
        }
        _ => return Err(format!("unknown step {step}").into()),
    }
    Ok(())
}

#[tokio::main]
pub(crate) async fn main() -> MethodResult<()> {
    let args: Vec<_> = std::env::args().skip(2).collect();
    let [home, text, steps @ ..] = args.as_slice() else {
        return Err("usage: conformance_worker short HOME TEXT STEP=ARGUMENT...".into());
    };
    tracing_subscriber::fmt().with_writer(io::stderr).init();
    let node = Node::open(home).await?;
    for step in steps {
        take(&node, text, step).await?;
    }
    node.shutdown().await;
    Ok(())
}
