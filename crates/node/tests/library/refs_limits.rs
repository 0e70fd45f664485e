//! Reaches each limit that a program can, and checks that the epoch survives.

use futures_util::FutureExt;
use futures_util::future::{LocalBoxFuture, join_all, try_join_all};
use overlane_node::refs::{
    Answer, BODY_MAX_BYTES, Call, EXPORTS_MAX, FRAME_MAX_BYTES, KEPT_MAX, NOTE_MAX_BYTES,
    REFS_PER_BODY_MAX, Reason, Ref, Service, TICKETS_MAX, UNANSWERED_MAX, UNANSWERED_MAX_BYTES,
};
use overlane_node::{Bytes, Coded, Node, testing};
use overlane_relay::refs::wire::{ERROR_MAX_BYTES, RESOLUTIONS_PER_OP_MAX};

/// The code of an error.
#[derive(Debug)]
struct Code(&'static str);

impl<E: Coded> From<E> for Code {
    fn from(error: E) -> Self {
        Self(error.code())
    }
}

struct Pair {
    server: Node,
    client: Node,
    echo: Ref,
}

async fn offer(server: &Node, client: &Node, object: Ref) -> Result<Ref, Code> {
    Ok(client
        .refs()
        .redeem(&server.refs().ticket(object.token(b"").await?).await?)
        .await?)
}

impl Pair {
    async fn serve(&self, service: impl Service) -> Result<Ref, Code> {
        offer(
            &self.server,
            &self.client,
            self.server.refs().export(service).await?,
        )
        .await
    }
}

async fn echo(call: Call) -> Answer {
    Answer::bytes(call.bytes)
}

async fn call(target: &Ref, bytes: usize, refs: &[Ref]) -> Result<(), Code> {
    Ok(target.send(vec![0; bytes], refs).await?.await.map(drop)?)
}

async fn burst(target: &Ref, calls: usize, bytes: usize) -> Result<(), Code> {
    join_all((0..calls).map(|_| call(target, bytes, &[])))
        .await
        .into_iter()
        .collect()
}

async fn exports(node: &Node, count: usize) -> Result<Vec<Ref>, Code> {
    Ok(try_join_all((0..count).map(|_| async { node.refs().export(echo).await })).await?)
}

/// Runs `exceed` on two new nodes, and expects that code, or "" for success.
fn row(
    limit: &'static str,
    expected: &'static str,
    exceed: impl AsyncFnOnce(&Pair) -> Result<(), Code> + 'static,
) -> LocalBoxFuture<'static, ()> {
    let check = async move {
        let [server, client] = testing::linked(["server", "client"]).await.unwrap();
        let echo = offer(&server, &client, server.refs().export(echo).await.unwrap())
            .await
            .unwrap();
        let pair = Pair {
            server,
            client,
            echo,
        };
        assert_eq!(
            exceed(&pair).await.map_or_else(|code| code.0, |()| ""),
            expected,
            "{limit}"
        );
        call(&pair.echo, 1, &[]).await.expect(limit);
        for node in [pair.client, pair.server] {
            assert_eq!(
                node.refs().status().await.unwrap().counters.ends,
                [].into(),
                "{limit}"
            );
            node.shutdown().await;
        }
    };
    check.boxed_local()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn law_no_limit_ends_the_epoch_of_an_honest_program() {
    let limits = overlane_refs::limits();
    let table = [
        row("bytes of a call", "refs/too_large", async |pair| {
            call(&pair.echo, FRAME_MAX_BYTES, &[]).await
        }),
        row("bytes of an answer", "refs/undeliverable", async |pair| {
            call(
                &pair
                    .serve(async |_| Answer::bytes(vec![0; FRAME_MAX_BYTES]))
                    .await?,
                0,
                &[],
            )
            .await
        }),
        row("references of a call", "refs/too_large", async |pair| {
            call(
                &pair.echo,
                0,
                &exports(&pair.client, REFS_PER_BODY_MAX + 1).await?,
            )
            .await
        }),
        row(
            "references of an answer",
            "refs/undeliverable",
            async |pair| {
                let list = exports(&pair.server, REFS_PER_BODY_MAX + 1).await?;
                call(
                    &pair
                        .serve(move |_| {
                            std::future::ready(Answer::Data(Bytes::new(), list.clone()))
                        })
                        .await?,
                    0,
                    &[],
                )
                .await
            },
        ),
        row("resolutions", "refs/too_many_resolutions", async |pair| {
            let wrap = async |call: Call| {
                Answer::Data(call.bytes, call.refs.into_iter().flatten().collect())
            };
            let (wrap, mut chain) = (pair.client.refs().export(wrap).await?, Vec::new());
            for _ in 0..=RESOLUTIONS_PER_OP_MAX {
                let pending = wrap.send("", &chain).await?;
                chain = vec![pending.promise()];
                pending.await?;
            }
            call(&pair.echo, 0, &chain).await
        }),
        row("bytes of a revocation", "refs/too_large", async |pair| {
            let text = "x".repeat(ERROR_MAX_BYTES + 1);
            Ok(pair
                .server
                .refs()
                .export(echo)
                .await?
                .revoke_soft(Reason::FIRST_FREE, &text)
                .await?)
        }),
        row("objects of a peer", "refs/table_full", async move |pair| {
            let kept = std::sync::Mutex::new(Vec::new());
            let keeper = pair.serve(move |call: Call| {
                kept.lock().unwrap().push(call.refs);
                async { Answer::bytes("") }
            });
            let keeper = keeper.await?;
            for page in exports(&pair.client, limits.exports as usize)
                .await?
                .chunks(REFS_PER_BODY_MAX)
            {
                call(&keeper, 0, page).await?;
            }
            Ok(())
        }),
        row(
            "operations, introductions, and running and unanswered calls",
            "",
            async move |pair| {
                burst(
                    &pair.echo,
                    limits.introductions_per_s as usize + UNANSWERED_MAX,
                    0,
                )
                .await
            },
        ),
        row("frames and unanswered bytes", "", async |pair| {
            let sink = pair.serve(async |_| Answer::bytes("")).await?;
            burst(
                &sink,
                UNANSWERED_MAX_BYTES / BODY_MAX_BYTES + 10,
                BODY_MAX_BYTES,
            )
            .await
        }),
        row("calls to one promise", "", async move |pair| {
            let (object, (open, gate)) = (
                pair.server.refs().export(echo).await?,
                tokio::sync::watch::channel(()),
            );
            let factory = pair.serve(move |_| {
                let (object, mut gate) = (object.clone(), gate.clone());
                async move { gate.changed().map(|_| Answer::Reference(object)).await }
            });
            let promise = factory.await?.send("", &[]).await?.promise();
            let resolve = async {
                while pair.server.refs().status().await.unwrap().known.1
                    <= limits.queued_messages as usize
                {}
                drop(open);
            };
            tokio::join!(
                burst(&promise, 2 * limits.queued_messages as usize, 0),
                resolve
            )
            .0
        }),
        row(
            "calls to data",
            "refs/cannot_send_to_data",
            async move |pair| {
                burst(
                    &pair.echo.send("", &[]).await?.promise(),
                    2 * limits.soft_violations as usize,
                    0,
                )
                .await
            },
        ),
        row(
            "calls to a revoked object",
            "refs/revoked",
            async move |pair| {
                let object = pair.server.refs().export(echo).await?;
                let held = offer(&pair.server, &pair.client, object.clone()).await?;
                object.revoke_soft(Reason::FIRST_FREE, "").await?;
                burst(&held, 2 * limits.soft_violations as usize, 0).await
            },
        ),
        row("services", "refs/exports_full", async |pair| {
            exports(&pair.client, EXPORTS_MAX + 1).await.map(drop)
        }),
        row("stored references", "refs/kept_full", async |pair| {
            Ok(try_join_all((0..=KEPT_MAX).map(|_| pair.echo.token(b"")))
                .await
                .map(drop)?)
        }),
        row("bytes of a note", "refs/note_too_long", async |pair| {
            Ok(pair.echo.token(&[0; NOTE_MAX_BYTES + 1]).await.map(drop)?)
        }),
        row("tickets", "refs/tickets_full", async |pair| {
            let token = pair.server.refs().kept().await?[0].id;
            Ok(try_join_all(
                (0..TICKETS_MAX).map(|_| async { pair.server.refs().ticket(token).await }),
            )
            .await
            .map(drop)?)
        }),
    ];
    for check in table {
        check.await;
    }
}
