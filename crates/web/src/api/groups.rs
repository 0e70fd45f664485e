//! Group membership.

use js_sys::Promise;
use overlane_core::group::GroupId;
use overlane_logs::EnvelopeId;
use overlane_peer::Now;
use overlane_peer::groups::{
    Ask, FetchFrom, GroupCursor, GroupTicket, Groups, GroupsError, PAGE_MAX, Reply,
};
use wasm_bindgen::prelude::*;

use super::args::Arg;
use super::{WebNode, values};
use crate::error::{Error, Result};

type Query = fn(&mut Groups, GroupId, Now) -> Result<JsValue, GroupsError>;

/// `None` is the position after the last post.
fn cursor(arg: &Arg, group: GroupId) -> Result<Option<GroupCursor>> {
    let cursor = match arg.text()?.as_str() {
        "now" => return Ok(None),
        "new" => Ok(GroupCursor::default()),
        "last" => Ok(GroupCursor::latest()),
        text => text.parse(),
    };
    let cursor = cursor.map_err(|error| Error::usage("api/bad_request", error))?;
    match cursor.group().is_none_or(|own| own == group) {
        true => Ok(Some(cursor)),
        false => Err(arg.expected("one of this group: keep one for each group")),
    }
}

/// By default a tab fetches only the history that it can keep.
fn fetch_from(options: &Arg) -> Result<FetchFrom> {
    let choices = [("now", FetchFrom::Now)];
    let publishes = options.get("publishOnly").optional(Arg::flag)? == Some(true);
    let given = [
        options.get("from").optional(|arg| arg.choice(&choices))?,
        options
            .get("sinceMs")
            .optional(Arg::number)?
            .map(FetchFrom::Since),
        options
            .get("last")
            .optional(Arg::number)?
            .map(FetchFrom::Last),
        publishes.then_some(FetchFrom::Nothing),
    ];
    Ok(given
        .into_iter()
        .flatten()
        .next()
        .unwrap_or(FetchFrom::Retained))
}

fn refused_posts(group: JsValue, posts: JsValue) -> Result<(GroupId, Vec<EnvelopeId>)> {
    Ok((
        Arg("group", group).group()?,
        Arg("posts", posts).list(Arg::post)?,
    ))
}

impl WebNode {
    fn query_group(&self, group: JsValue, query: Query) -> Promise {
        let group = Arg("group", group).group();
        self.promise((group, JsValue::UNDEFINED), async move |node, group| {
            node.query_groups(move |groups, now| query(groups, group, now))
                .await
        })
    }

    fn ask_groups(&self, ask: Result<Ask>) -> Promise {
        self.promise((ask, JsValue::UNDEFINED), async |node, ask| {
            node.ask_groups(ask).await.map(values::group_reply)
        })
    }
}

#[wasm_bindgen]
impl WebNode {
    /// Lists the groups that this node has joined.
    pub fn groups(&self) -> Promise {
        self.ask_groups(Ok(Ask::List))
    }

    /// Joins a group whose owner has invited this node, by its ticket or its name.
    #[wasm_bindgen(js_name = joinGroup)]
    pub fn join_group(&self, ticket: JsValue, options: JsValue, signal: JsValue) -> Promise {
        let options = Arg("options", options);
        let args = || {
            let ticket = Arg("ticket", ticket).text()?;
            let owner = options.get("owner").optional(Arg::peer)?;
            let name = options.get("name").optional(Arg::text)?;
            Ok((ticket, owner, name, fetch_from(&options)?))
        };
        self.promise((args(), signal), async |node, (text, owner, name, from)| {
            let owner = match owner {
                Some(owner) => Some(node.resolve(&owner).await?),
                None => None,
            };
            let ticket = match text.parse::<GroupTicket>() {
                Ok(ticket) => ticket,
                Err(_) => match node
                    .joined_group(&text, owner)
                    .await?
                    .filter(|_| name.is_none())
                {
                    Some(view) if view.removed => view.ticket(),
                    Some(view) => {
                        node.check_group_hosts(view.group).await?;
                        return Ok(values::group_reply(Reply::Group(Box::new(view))));
                    }
                    None => node.find_group_ticket(&text, owner).await?,
                },
            };
            node.join_group(ticket, name, from)
                .await
                .map(values::group_reply)
        })
    }

    /// Writes posts, and resolves once they are durable in this browser.
    #[wasm_bindgen(js_name = postGroup)]
    pub fn post_group(&self, group: JsValue, bodies: JsValue, key: JsValue) -> Promise {
        self.post_group_once(JsValue::UNDEFINED, group, bodies, key)
    }

    /// Like `postGroup`, but a repeat of `call` posts nothing.
    #[wasm_bindgen(js_name = postGroupOnce)]
    pub fn post_group_once(
        &self,
        call: JsValue,
        group: JsValue,
        bodies: JsValue,
        key: JsValue,
    ) -> Promise {
        let args = || {
            let bodies = Arg("bodies", bodies).list(Arg::bytes)?;
            let key = Arg("key", key).optional(Arg::text)?;
            let call = Arg("call", call).optional(Arg::call_id)?;
            Ok((Arg("group", group).group()?, bodies, key, call))
        };
        self.promise(
            (args(), JsValue::UNDEFINED),
            async |node, (group, bodies, key, call)| {
                node.post(group, bodies, key, call)
                    .await
                    .map(values::group_reply)
            },
        )
    }

    /// The number of a group's next post.
    #[wasm_bindgen(js_name = groupEnd)]
    pub fn group_end(&self, group: JsValue) -> Promise {
        let group = Arg("group", group).group();
        self.promise((group, JsValue::UNDEFINED), async |node, group| {
            node.group_end(group).await.map(values::number)
        })
    }

    /// Whether a sync with a host has completed since the node started, and whether the owner has removed this node.
    #[wasm_bindgen(js_name = groupProgress)]
    pub fn group_progress(&self, group: JsValue) -> Promise {
        self.query_group(group, |groups, group, _| {
            let view = groups.view_of(group)?;
            Ok(values::object! {
                "settled": view.courses.iter().any(|sync| sync.settled_ms.is_some()),
                "removed": view.revision > 0 && !view.member,
            })
        })
    }

    /// A page of posts that includes those which readers must still wait for.
    #[wasm_bindgen(js_name = storedPosts)]
    pub fn stored_posts(&self, group: JsValue, from: JsValue) -> Promise {
        let args = || Ok((Arg("group", group).group()?, Arg("from", from).number()?));
        self.promise((args(), JsValue::UNDEFINED), async |node, (group, from)| {
            node.read_page(group, (from, PAGE_MAX), false)
                .await
                .map(|page| values::page(node, page))
        })
    }

    /// This node's posts that wait for a host.
    #[wasm_bindgen(js_name = unsentPosts)]
    pub fn unsent_posts(&self, group: JsValue) -> Promise {
        self.query_group(group, |groups, group, now| {
            Ok(values::list(
                groups.unsent_posts(group, now)?,
                values::unsent_post,
            ))
        })
    }

    /// This node's posts that were refused or lost.
    #[wasm_bindgen(js_name = refusedPosts)]
    pub fn refused_posts(&self, group: JsValue) -> Promise {
        self.query_group(group, |groups, group, _| {
            Ok(values::list(
                groups.refused_posts(group)?,
                values::refused_post,
            ))
        })
    }

    /// Posts the bodies of refused posts again.
    #[wasm_bindgen(js_name = retryPosts)]
    pub fn retry_posts(&self, group: JsValue, posts: JsValue) -> Promise {
        let ask = refused_posts(group, posts);
        self.ask_groups(ask.map(|(group, posts)| Ask::Retry { group, posts }))
    }

    /// Deletes refused posts.
    #[wasm_bindgen(js_name = discardPosts)]
    pub fn discard_posts(&self, group: JsValue, posts: JsValue) -> Promise {
        let ask = refused_posts(group, posts);
        self.ask_groups(ask.map(|(group, posts)| Ask::Discard { group, posts }))
    }

    /// Reads the page after a cursor.
    #[wasm_bindgen(js_name = readAfter)]
    pub fn read_after(&self, group: JsValue, options: JsValue, signal: JsValue) -> Promise {
        let options = Arg("options", options);
        let args = || {
            let group = Arg("group", group).group()?;
            let cursor = cursor(&options.get("cursor"), group)?;
            let limit = options.get("limit").number()?;
            let wait = options.get("wait").flag()?;
            Ok((group, cursor, limit, wait))
        };
        self.promise(
            (args(), signal),
            async |node, (group, cursor, limit, wait)| {
                let cursor = cursor.unwrap_or_else(GroupCursor::now);
                let page = node.read_after(group, cursor, limit, wait).await?;
                Ok(values::cursor_page(node, page))
            },
        )
    }

    /// Reads a page of posts.
    #[wasm_bindgen(js_name = readGroup)]
    pub fn read_group(&self, group: JsValue, options: JsValue, signal: JsValue) -> Promise {
        let options = Arg("options", options);
        let args = || {
            let from = options.get("from").optional(Arg::number)?.unwrap_or(0);
            let limit = options.get("limit").optional(Arg::number)?;
            let wait = options.get("wait").optional(Arg::flag)? == Some(true);
            let range = (from, limit.unwrap_or(PAGE_MAX).clamp(1, PAGE_MAX));
            Ok((Arg("group", group).group()?, range, wait))
        };
        self.promise((args(), signal), async |node, (group, range, wait)| {
            node.read_group(group, range, wait)
                .await
                .map(|page| values::page(node, page))
        })
    }

    /// Leaves a group, and deletes its posts here.
    #[wasm_bindgen(js_name = leaveGroup)]
    pub fn leave_group(&self, group: JsValue) -> Promise {
        let group = Arg("group", group).group();
        self.promise((group, JsValue::UNDEFINED), async |node, group| {
            node.leave_group(group).await.map(|()| JsValue::UNDEFINED)
        })
    }
}
