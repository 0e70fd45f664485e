//! A reader of a group's presence.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::task::{Context, Poll};

use overlane_core::Did;
use overlane_core::group::GroupId;
use overlane_core::ordered::OrderedSet;
use overlane_delivery::Grant;

use super::room::View;
use super::{LiveError, LivePort};

/// One step of a [`Presence`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum PresenceChange {
    /// This member was here when the reader began.
    Here(Did),
    /// The changes so far add up to who is here now. It follows the first list, and ends each [`Unknown`](Self::Unknown).
    Current,
    /// This member has come.
    Joined(Did),
    /// This member has closed its last handle, has been removed, or no longer answers.
    Left(Did),
    /// No host answers, so members may come and go unseen.
    Unknown,
}

impl PresenceChange {
    /// `here`, `current`, `joined`, `left` or `unknown`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Here(_) => "here",
            Self::Current => "current",
            Self::Joined(_) => "joined",
            Self::Left(_) => "left",
            Self::Unknown => "unknown",
        }
    }

    /// The member that it is about.
    pub fn member(self) -> Option<Did> {
        match self {
            Self::Here(member) | Self::Joined(member) | Self::Left(member) => Some(member),
            Self::Current | Self::Unknown => None,
        }
    }
}

/// Yields who is here in a group, a marker, and then who joins and leaves. This node is here until it is dropped.
///
/// A slow reader gets the difference between what it has read and the present, and no backlog.
#[derive(Debug)]
pub struct Presence {
    port: LivePort,
    group: GroupId,
    grant: Option<Grant>,
    is_here: bool,
    /// The members after the last of `changes`. `None` before the first list.
    shown: Option<OrderedSet<Did>>,
    is_unknown: bool,
    changes: VecDeque<PresenceChange>,
}

impl LivePort {
    /// Starts a reader of a group's presence. With `is_here`, it keeps this node here.
    ///
    /// # Errors
    /// The node is no member, the grant does not reach the group, or the node has shut down.
    pub fn presence(
        &self,
        group: GroupId,
        is_here: bool,
        grant: Option<&Grant>,
    ) -> Result<Presence, LiveError> {
        let mut shared = self.lock();
        shared.check_room(group, None, grant)?;
        let room = shared.rooms.change(group);
        room.watchers += 1;
        room.present_watchers += usize::from(is_here);
        // The present view may lack this node.
        room.view = View::Pending;
        Ok(Presence {
            port: self.clone(),
            group,
            grant: grant.cloned(),
            is_here,
            shown: None,
            is_unknown: false,
            changes: VecDeque::new(),
        })
    }
}

impl Presence {
    /// Waits for the next change. This method is cancel safe.
    ///
    /// # Errors
    /// The node has shut down or is no member of the group, or the application's token no longer reaches the group.
    pub async fn next(&mut self) -> Result<PresenceChange, LiveError> {
        poll_fn(|cx| self.poll_next(cx)).await
    }

    /// Polls for the result of [`next`](Self::next).
    pub fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Result<PresenceChange, LiveError>> {
        let mut shared = self.port.lock();
        shared.check_room(self.group, None, self.grant.as_ref())?;
        if let Some(change) = self.changes.pop_front() {
            return Poll::Ready(Ok(change));
        }
        let room = shared.rooms.room(self.group);
        match (&room.view, &self.shown) {
            (View::Pending, _) => {}
            (View::Unknown, _) => {
                let is_new = !std::mem::replace(&mut self.is_unknown, true);
                self.changes
                    .extend(is_new.then_some(PresenceChange::Unknown));
            }
            (View::Known(here), shown) => {
                if let Some(shown) = shown {
                    let left = shown.iter().filter(|member| !here.contains(*member));
                    self.changes.extend(left.copied().map(PresenceChange::Left));
                    let joined = here.iter().filter(|member| !shown.contains(*member));
                    self.changes
                        .extend(joined.copied().map(PresenceChange::Joined));
                } else {
                    self.changes
                        .extend(here.iter().copied().map(PresenceChange::Here));
                }
                let is_first = self.shown.replace(here.clone()).is_none();
                if std::mem::take(&mut self.is_unknown) || is_first {
                    self.changes.push_back(PresenceChange::Current);
                }
            }
        }
        let Some(change) = self.changes.pop_front() else {
            room.wake_later(cx);
            return Poll::Pending;
        };
        Poll::Ready(Ok(change))
    }

    /// The first list, or `None` if no host answers.
    ///
    /// # Errors
    /// Those of [`next`](Self::next).
    #[doc(hidden)]
    pub async fn first_list(mut self) -> Result<Option<Vec<Did>>, LiveError> {
        let mut members = Vec::new();
        loop {
            match self.next().await? {
                PresenceChange::Current => return Ok(Some(members)),
                PresenceChange::Unknown => return Ok(None),
                change => members.extend(change.member()),
            }
        }
    }
}

impl Drop for Presence {
    fn drop(&mut self) {
        let mut shared = self.port.lock();
        let room = shared.rooms.change(self.group);
        room.watchers -= 1;
        room.present_watchers -= usize::from(self.is_here);
    }
}
