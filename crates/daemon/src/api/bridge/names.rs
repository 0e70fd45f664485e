//! The names that sessions publish. A name has one publisher at a time.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Weak};

use overlane_runtime::objects::published_name;
use overlane_runtime::refs::{KeptView, Reason, RefState, Ticket};
use tokio::sync::Mutex;

use super::Session;
use super::error::SessionError;
use crate::codes::ApiCode;

/// The most names that an application has. They outlast its sessions.
const APP_NAMES_MAX: usize = 64;

/// The lock is held across each change, so a restarted program waits until its predecessor is detached.
pub(super) type Names = Mutex<HashMap<String, Publisher>>;

pub(super) struct Publisher {
    session: Weak<Session>,
    number: u64,
}

impl Publisher {
    fn is(&self, session: &Session) -> bool {
        std::ptr::eq(self.session.as_ptr(), session)
    }

    fn has_ended(&self) -> bool {
        self.session
            .upgrade()
            .is_some_and(|session| session.tables().has_ended)
    }
}

fn find<'k>(stored: &'k [KeptView], name: &str) -> Option<&'k KeptView> {
    stored
        .iter()
        .find(|kept| published_name(&kept.note) == Some(name))
}

impl Session {
    fn check_name(&self, name: &str) -> Result<(), SessionError> {
        let Some(confinement) = self
            .confinement
            .as_ref()
            .filter(|confinement| !confinement.owns(name))
        else {
            return Ok(());
        };
        let app = &confinement.app.name;
        let message = format!(
            "this application may not use the name {name:?}: use {app:?} or \"{app}.NAME\""
        );
        Err(SessionError::usage("app/forbidden", message))
    }

    fn check_room_for_name(&self, stored: &[KeptView]) -> Result<(), SessionError> {
        let Some(confinement) = &self.confinement else {
            return Ok(());
        };
        let names = stored.iter().filter_map(|kept| published_name(&kept.note));
        if names.filter(|name| confinement.owns(name)).count() < APP_NAMES_MAX {
            return Ok(());
        }
        let message =
            format!("an application publishes at most {APP_NAMES_MAX} names: unpublish one");
        Err(SessionError::limit("refs/kept_full", message))
    }

    pub(super) async fn publish(
        self: &Arc<Self>,
        name: &str,
        number: u64,
    ) -> Result<Ticket, SessionError> {
        let service = self.use_export(number).into_service(true)?;
        self.check_name(name)?;
        let (objects, mut names) = (self.node.objects(), self.all.names.lock().await);
        let stored = self.node.refs().kept().await?;
        match find(&stored, name) {
            None => self.check_room_for_name(&stored)?,
            Some(kept) if !kept.attached || kept.state != RefState::Live => {}
            // A failed store has kept the last publisher from detaching.
            Some(_) if names.get(name).is_some_and(Publisher::has_ended) => {
                objects.detach(name, true).await?
            }
            Some(_) => {
                let message = format!(
                    "a running program already publishes {name:?}: stop it, or choose another name"
                );
                return Err(SessionError::of(ApiCode::NameInUse, message));
            }
        }
        // The calls that have waited may mention the object, and they start before `publish` returns.
        let is_bound = self.bind_published(number, find(&stored, name)).await?;
        let ticket = objects.publish(name, service).await?;
        names.insert(
            name.to_owned(),
            Publisher {
                session: Arc::downgrade(self),
                number,
            },
        );
        if !is_bound {
            let stored = self.node.refs().kept().await?;
            self.bind_published(number, find(&stored, name)).await?;
        }
        Ok(ticket)
    }

    async fn bind_published(
        &self,
        number: u64,
        kept: Option<&KeptView>,
    ) -> Result<bool, SessionError> {
        if let Some(kept) = kept {
            self.bind_export(number, &self.node.refs().restore(kept.id).await?, true);
        }
        Ok(kept.is_some())
    }

    pub(super) async fn unpublish(&self, name: &str) -> Result<(), SessionError> {
        self.check_name(name)?;
        let mut names = self.all.names.lock().await;
        self.node.objects().unpublish(name).await?;
        names.remove(name);
        Ok(())
    }

    pub(super) async fn revoke(&self, number: u64, reason: &str) -> Result<(), SessionError> {
        // A name still finds its object after the store has been reopened.
        let mut names = self.all.names.lock().await;
        let published = names
            .iter()
            .find(|(_, publisher)| publisher.is(self) && publisher.number == number);
        if let Some(name) = published.map(|(name, _)| name.clone()) {
            self.node.objects().revoke(&name, reason).await?;
            names.remove(&name);
        }
        drop(names);
        self.revoke_export(number, Reason::FIRST_FREE, reason).await
    }

    /// Detaches this session's names, and returns the objects whose calls wait for the next publisher.
    pub(super) async fn detach(
        &self,
        names: &mut HashMap<String, Publisher>,
        has_crashed: bool,
    ) -> HashSet<u64> {
        let own: Vec<_> = names
            .extract_if(|_, publisher| publisher.is(self))
            .collect();
        let (stored, mut waiting) = (self.node.refs().kept().await, HashSet::new());
        for (name, publisher) in own {
            if stored.as_ref().is_ok_and(|stored| {
                find(stored, &name).is_none_or(|kept| kept.state != RefState::Live)
            }) {
                continue;
            }
            if has_crashed {
                tracing::warn!(
                    name,
                    "the program that publishes an object has gone; calls wait for its return"
                );
            }
            waiting.insert(publisher.number);
            if self
                .node
                .objects()
                .detach(&name, has_crashed)
                .await
                .is_err()
            {
                names.insert(name, publisher);
            }
        }
        waiting
    }
}
