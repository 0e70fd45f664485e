//! The short programs, each with the check of its effect. One that fails returns `None`.

use overlane_core::group::GroupId;
use overlane_delivery::{Audience, Disposition, NewMessage, Request, Response};
use overlane_host::lifecycle::{ANSWER_MS, first_sync_host};
use overlane_peer::groups::{Ask, PAGE_MAX, Reply};

use super::steps::STEP_MS;
use super::{BOUNDED, COLLEAGUE, CURRENT, HANDED_OVER, OWNER, RUNNER, TRAVELLER};
use crate::world::World;

/// The time for frames in flight to arrive, or for a slow commit.
const MOMENT_MS: u64 = 1_000;

type Program = fn(&mut World<'_>) -> Option<()>;

/// What each does, and the invariant that it checks.
pub(super) const ALL: &[(&str, &str, Program)] = &[
    ("uses names", CURRENT, uses_names),
    ("reads from the server", CURRENT, |world| {
        reads(world, OWNER)
    }),
    ("reads from a colleague", CURRENT, |world| {
        reads(world, COLLEAGUE)
    }),
    ("makes a request", CURRENT, requests),
    ("writes to a colleague", HANDED_OVER, |world| {
        writes(world, &[COLLEAGUE])
    }),
    ("writes to an absent member", HANDED_OVER, |world| {
        writes(world, &[TRAVELLER])
    }),
    ("writes to many", HANDED_OVER, |world| {
        writes(world, &[OWNER, COLLEAGUE, TRAVELLER])
    }),
    ("posts to the server", HANDED_OVER, |world| {
        posts(world, OWNER, &[OWNER])
    }),
    ("posts to a colleague", HANDED_OVER, |world| {
        posts(world, COLLEAGUE, &[COLLEAGUE])
    }),
    ("posts as a host", HANDED_OVER, |world| {
        posts(world, RUNNER, &[OWNER, COLLEAGUE])
    }),
    ("replies", HANDED_OVER, replies),
    ("removes a member", HANDED_OVER, removes),
    ("posts to an absent host", BOUNDED, posts_to_absent_host),
    ("gets no answer", BOUNDED, gets_no_answer),
];

fn check(holds: bool) -> Option<()> {
    holds.then_some(())
}

fn body(world: &mut World<'_>) -> Option<Vec<u8>> {
    Some(format!("short run {}", world.next_serial()?).into_bytes())
}

fn group_at(world: &World<'_>, host: usize) -> Option<GroupId> {
    world.short_runs.as_ref()?.groups.get(&host).copied()
}

fn post(world: &mut World<'_>, node: usize, group: GroupId) -> Option<Vec<u8>> {
    let body = body(world)?;
    world.call_groups(
        node,
        Ask::Post {
            group,
            bodies: vec![body.clone()],
        },
    )?;
    Some(body)
}

fn has_post(world: &mut World<'_>, node: usize, group: GroupId, body: &[u8]) -> Option<()> {
    let mut from = 0;
    loop {
        let Reply::Page(page) = world.call_groups(
            node,
            Ask::Read {
                group,
                from,
                most: PAGE_MAX,
                complete: true,
            },
        )?
        else {
            return None;
        };
        if page
            .posts
            .iter()
            .any(|post| post.body.as_deref() == Some(body))
        {
            return Some(());
        }
        from = page.next?;
    }
}

fn uses_names(world: &mut World<'_>) -> Option<()> {
    let leaver = world.admit_newcomers(1)?;
    world.open_node(RUNNER)?;
    world.ready()?.names().name(leaver)?;
    world.close_node(RUNNER)?;
    world.remove_account(OWNER, leaver)?;
    let newcomer = world.admit_newcomers(1)?;
    world.open_node(RUNNER)?;
    let team = world.ready()?;
    team.names().name(newcomer)?;
    check(team.check(newcomer).is_ok() && team.check(leaver).is_err())?;
    world.close_node(RUNNER)
}

fn reads(world: &mut World<'_>, host: usize) -> Option<()> {
    let group = group_at(world, host)?;
    let body = post(world, host, group)?;
    world.open_node(RUNNER)?;
    world.ready()?;
    let running = world.running(RUNNER)?;
    let view = running.groups.as_mut()?.groups.view_of(group).ok()?;
    if first_sync_host(&view, running.host.readiness()).is_some() {
        world.call_groups(RUNNER, Ask::Sync { group, with: None })?;
    }
    has_post(world, RUNNER, group, &body)?;
    world.close_node(RUNNER)
}

fn writes(world: &mut World<'_>, nodes: &[usize]) -> Option<()> {
    let body = body(world)?;
    let message = NewMessage::new(body.clone());
    world.open_node(RUNNER)?;
    let mut accounts = Vec::new();
    for &node in nodes {
        // A real node finds the key among the published names.
        let key = world.nodes.get(node)?.key();
        let now = world.now_at(RUNNER);
        world.running(RUNNER)?.host.learn(&key, now);
        accounts.push(key.did());
    }
    let send = match accounts.as_slice() {
        &[to] => Request::Send(to, vec![message]),
        _ => Request::SendMany(Audience::new("all", accounts), message),
    };
    world.call_queues(RUNNER, send)?;
    world.drain_node(RUNNER)?;
    let left = world.call_queues(RUNNER, Request::CountUnshared)?;
    world.close_node(RUNNER)?;
    for &node in nodes {
        if node == TRAVELLER {
            world.open_node(node)?;
        }
        let received = world.receive_one(node)?;
        world.call_queues(
            node,
            Request::Settle(vec![received.id], Disposition::Ack, None),
        )?;
        if node == TRAVELLER {
            world.close_node(node)?;
        }
        check(received.body == body)?;
    }
    check(matches!(left, Response::Count(0)))
}

fn posts(world: &mut World<'_>, host: usize, readers: &[usize]) -> Option<()> {
    let group = group_at(world, host)?;
    world.open_node(RUNNER)?;
    let body = post(world, RUNNER, group)?;
    world.close_node(RUNNER)?;
    world.pass(MOMENT_MS);
    readers
        .iter()
        .try_for_each(|&reader| has_post(world, reader, group, &body))
}

/// Makes a request, and lets its destination answer it with a large reply.
fn call(world: &mut World<'_>, from: usize, to: usize) -> Option<()> {
    let mut request = NewMessage::new(body(world)?);
    request.ttl_ms = STEP_MS;
    world.request_for_script(from, Request::Call(world.account_of(to)?, request));
    let received = world.receive_one(to)?;
    world.call_queues(
        to,
        Request::Reply(received.id, NewMessage::new(vec![b'r'; 60_000])),
    )?;
    Some(())
}

fn requests(world: &mut World<'_>) -> Option<()> {
    world.open_node(RUNNER)?;
    call(world, RUNNER, COLLEAGUE)?;
    world.response_of(RUNNER)?;
    world.close_node(RUNNER)
}

fn replies(world: &mut World<'_>) -> Option<()> {
    world.open_node(RUNNER)?;
    world.pass(2 * ANSWER_MS);
    call(world, COLLEAGUE, RUNNER)?;
    world.close_node(RUNNER)?;
    world.response_of(COLLEAGUE).map(drop)
}

fn removes(world: &mut World<'_>) -> Option<()> {
    let leaver = world.admit_newcomers(1)?;
    world.open_node(RUNNER)?;
    world.wait_for(STEP_MS, |world| world.home(RUNNER)?.gate.check(leaver).ok())?;
    world.close_node(RUNNER)?;
    world.open_node(RUNNER)?;
    world.remove_account(RUNNER, leaver)?;
    world.drain_node(RUNNER)?;
    check(world.running(RUNNER)?.host.unshared_removals().is_none())?;
    check(world.membership(OWNER)?.check(leaver).is_err())?;
    world.close_node(RUNNER)
}

fn posts_to_absent_host(world: &mut World<'_>) -> Option<()> {
    let group = group_at(world, TRAVELLER)?;
    world.open_node(RUNNER)?;
    world.pass(2 * ANSWER_MS);
    post(world, RUNNER, group)?;
    check(world.drain_node(RUNNER)? <= ANSWER_MS + MOMENT_MS)?;
    let now = world.now_at(RUNNER);
    check(
        world
            .running(RUNNER)?
            .groups
            .as_mut()?
            .groups
            .drain_state(now)?
            .posts
            > 0,
    )?;
    world.close_node(RUNNER)
}

/// The line to the server drops everything. The program's waits share one time limit.
fn gets_no_answer(world: &mut World<'_>) -> Option<()> {
    let began_ms = world.now_ms;
    world.net.cut(RUNNER, OWNER, began_ms + 2 * ANSWER_MS);
    world.open_node(RUNNER)?;
    world.ready()?;
    world.ready()?;
    check(world.now_ms - began_ms <= ANSWER_MS + ANSWER_MS / 100)?;
    check(world.running(RUNNER)?.host.readiness().is_offline)?;
    post(world, RUNNER, group_at(world, OWNER)?)?;
    check(world.drain_node(RUNNER)? <= MOMENT_MS)?;
    world.close_node(RUNNER)?;
    world.pass(2 * ANSWER_MS);
    Some(())
}
