//! The application's operations on the tables.

use super::Tables;
use super::emit::Reach;
use super::local::{Decider, Object, Owner, Promise, Source};
use super::names::{LinkId, Local, LocalObject, LocalPromise};
use super::step::Step;
use super::tx::{Tx, Work};
use crate::refs::error::SendError;
use crate::refs::wire::{Body, ERROR_MAX_BYTES, Hardness, Outcome, Reason};
use std::convert::Infallible;

/// How the answer to a message is delivered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Answer {
    /// No answer is wanted.
    Unwanted,
    /// The answer resolves a new promise, which the application holds.
    New,
    /// The answer resolves this existing promise. The application gives up the right to resolve it.
    Passed(LocalPromise),
}

impl Tables {
    /// Creates an object owned by the application, which gets one handle to it.
    pub fn export(&mut self) -> LocalObject {
        let made = self.transact(0, |tx| {
            let mut object = Object::new(Owner::App);
            object.refs.app = 1;
            Ok::<_, Infallible>(tx.new_object(object))
        });
        match made {
            Ok((object, _)) => object,
            Err(never) => match never {},
        }
    }

    /// Creates a promise for the application to resolve. The application gets one handle to it.
    pub fn promise_new(&mut self) -> LocalPromise {
        let made = self.transact(0, |tx| {
            let mut promise = Promise::new(Decider::App);
            promise.refs.app = 1;
            Ok::<_, Infallible>(tx.new_promise(promise))
        });
        match made {
            Ok((promise, _)) => promise,
            Err(never) => match never {},
        }
    }

    /// Sends a message to `target`, or to the object that it resolves to. Returns the promise for
    /// the answer, if one is wanted.
    ///
    /// # Errors
    /// A limit is reached, the application does not hold a reference, or the body mentions a
    /// hard-revoked object. The tables are then unchanged. Sending to a revoked target succeeds,
    /// and the answer carries the revocation's error.
    pub fn send(
        &mut self,
        target: Local,
        body: Body<Local>,
        answer: Answer,
        now_ms: u64,
    ) -> Result<(Option<LocalPromise>, Step), SendError> {
        self.transact(now_ms, |tx| {
            tx.held(target)?;
            for &local in body.refs() {
                tx.held(local)?;
                if tx.taboo(local).is_some() {
                    return Err(SendError::Taboo);
                }
            }
            let result = tx.result(answer)?;
            let message = Tx::message(Source::App, body, result);
            tx.reach = Reach::App;
            tx.route(target, message)?;
            tx.reach = Reach::Caused;
            Ok(result)
        })
    }

    /// Resolves a promise that the application decides.
    ///
    /// # Errors
    /// The promise is already resolved or has another decider, or the outcome mentions a reference
    /// that the application does not hold. Resolving to another promise is not an error, but breaks
    /// the promise.
    pub fn resolve(
        &mut self,
        promise: LocalPromise,
        outcome: Outcome<Local>,
        now_ms: u64,
    ) -> Result<Step, SendError> {
        let resolved = self.transact(now_ms, |tx| {
            if tx.promise(promise).and_then(Promise::decider) != Some(Decider::App) {
                return Err(SendError::NotDecider);
            }
            for &local in outcome.refs() {
                tx.held(local)?;
                if tx.taboo(local).is_some() {
                    return Err(SendError::Taboo);
                }
            }
            let outcome = if outcome.is_promise() {
                Outcome::broken(Reason::RESOLVED_TO_PROMISE)
            } else {
                outcome
            };
            tx.work.push_back(Work::Resolve(promise, outcome));
            Ok(())
        });
        resolved.map(|((), step)| step)
    }

    /// Revokes one of the application's objects and notifies every holder. No holder's consent is
    /// needed. Messages already in flight are answered with `error`.
    ///
    /// # Errors
    /// The object belongs to another node, is already revoked at this level or harder, or `error`
    /// exceeds [`ERROR_MAX_BYTES`].
    pub fn revoke(
        &mut self,
        object: LocalObject,
        hardness: Hardness,
        reason: Reason,
        error: &[u8],
        now_ms: u64,
    ) -> Result<Step, SendError> {
        if error.len() > ERROR_MAX_BYTES {
            return Err(SendError::TooLarge);
        }
        let revoked = self.transact(now_ms, |tx| {
            tx.revoke(object, hardness, reason, error.into())
        });
        revoked.map(|((), step)| step)
    }

    /// Adds a handle to a reference that the application holds.
    ///
    /// # Errors
    /// The application has no handle to it.
    pub fn retain(&mut self, local: Local) -> Result<(), SendError> {
        let retained = self.transact(0, |tx| {
            tx.held(local)?;
            tx.add_app_ref(local);
            Ok(())
        });
        retained.map(|((), _)| ())
    }

    /// Gives the application a handle of its own object, even if it has none. Returns `false` if that is freed.
    pub fn reacquire(&mut self, object: LocalObject) -> bool {
        let exists = self.is_own(object);
        if exists {
            let Ok(_) = self.transact(0, |tx| Ok::<_, Infallible>(tx.add_app_ref(object.into())));
        }
        exists
    }

    /// Reports the outcome of a promise again, with new handles. Returns `None` if it was not reported yet.
    pub fn repeat_outcome(&mut self, promise: LocalPromise) -> Option<Step> {
        self.promises.get(&promise).filter(|row| row.told)?;
        let Ok(((), step)) = self.transact(0, |tx| {
            tx.tables.promises.update(&promise, |row| row.told = false);
            tx.notify_state(promise.into());
            Ok::<_, Infallible>(())
        });
        Some(step)
    }

    /// Releases one handle. After the last one, the reference is dropped unless this node still
    /// needs it.
    ///
    /// # Errors
    /// The application has no handle to it.
    pub fn release(&mut self, local: Local, now_ms: u64) -> Result<Step, SendError> {
        let released = self.transact(now_ms, |tx| {
            tx.held(local)?;
            tx.drop_app_ref(local);
            Ok(())
        });
        released.map(|((), step)| step)
    }

    /// Ends a link's epoch. References imported from the peer break, and those it held are
    /// released.
    ///
    /// # Errors
    /// The link has no epoch.
    pub fn end_epoch(&mut self, link: LinkId, now_ms: u64) -> Result<Step, SendError> {
        if !self.links.contains_key(&link) {
            return Err(SendError::NoLink(link));
        }
        Ok(self.end(link, crate::refs::error::LinkError::Ended, now_ms))
    }
}

impl Tx<'_> {
    fn held(&self, local: Local) -> Result<(), SendError> {
        let refs = match local {
            Local::Object(object) => self.object(object).map(|row| row.refs),
            Local::Promise(promise) => self.promise(promise).map(|row| row.refs),
        };
        match refs {
            Some(refs) if refs.app > 0 => Ok(()),
            _ => Err(SendError::NotHeld),
        }
    }

    fn result(&mut self, answer: Answer) -> Result<Option<LocalPromise>, SendError> {
        match answer {
            Answer::Unwanted => Ok(None),
            Answer::New => {
                let mut promise = Promise::new(Decider::App);
                promise.refs.app = 1;
                Ok(Some(self.new_promise(promise)))
            }
            Answer::Passed(promise) => {
                let decider = self.promise(promise).and_then(Promise::decider);
                if decider == Some(Decider::App) {
                    Ok(Some(promise))
                } else {
                    Err(SendError::NotDecider)
                }
            }
        }
    }
}
