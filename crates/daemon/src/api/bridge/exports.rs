//! The client's objects, as services of the node.

use std::future::pending;
use std::sync::Arc;

use futures_util::future::join_all;
use overlane_runtime::refs::{Answer, Call, CallContext, Reason, Ref, RefState, Service};
use tokio::sync::oneshot;

use super::Session;
use super::apps::ExportPermit;
use super::error::SessionError;
use super::frame::{Frame, Kind, is_export};
use super::tables::Incoming;

const PROGRAM_ENDED: &str = "the program that offered it ended";

/// Keeps an export in the tables. When the last is dropped, the client learns that its object is released.
pub(super) struct ExportUse {
    session: Arc<Session>,
    number: u64,
    permit: Option<ExportPermit>,
}

impl Drop for ExportUse {
    fn drop(&mut self) {
        let tables = &mut *self.session.tables();
        self.permit = None;
        let Some(export) = tables.exports.get_mut(&self.number) else {
            return;
        };
        export.uses -= 1;
        if export.uses == 0 {
            tables.output.push("released", self.number, 1, |frame| {
                frame.uint(export.mentions)
            });
            if let Some(reference) = export.reference {
                tables.export_numbers.remove(&reference);
            }
            tables.exports.remove(&self.number);
        }
    }
}

/// Keeps a call in the tables.
struct Delivered<'s> {
    session: &'s Session,
    id: u64,
}

impl Drop for Delivered<'_> {
    fn drop(&mut self) {
        self.session.tables().incoming.remove(&self.id);
    }
}

impl ExportUse {
    pub(super) fn into_service(mut self, is_published: bool) -> Result<impl Service, SessionError> {
        if let Some(confinement) = &self.session.confinement {
            self.permit = Some(self.session.all.shares.acquire(&confinement.app.name)?);
        }
        let export = Arc::new(self);
        Ok(move |call: Call| Arc::clone(&export).serve(call, is_published))
    }

    async fn serve(self: Arc<Self>, call: Call, is_published: bool) -> Answer {
        let session = &*self.session;
        let is_accepted = session
            .confinement
            .as_ref()
            .is_none_or(|confinement| confinement.accepts(call.from));
        let Some(context) = CallContext::current().filter(|_| is_accepted) else {
            return Answer::refuse("the application does not accept calls from this node");
        };
        let (answer, mut answered) = oneshot::channel();
        let incoming = Incoming {
            object: self.number,
            answer: Some(answer),
        };
        let delivered = {
            let mut tables = session.tables();
            (!tables.has_ended).then(|| tables.deliver(call, incoming))
        };
        let is_kept = match delivered {
            None => is_published,
            Some(Err(error)) => return Answer::refuse(&error.message),
            Some(Ok(id)) => {
                let _delivered = Delivered { session, id };
                let outcome = tokio::select! {
                    biased;
                    outcome = &mut answered => outcome,
                    () = context.abandoned_by_caller() => {
                        session.tables().output.push("abandoned", id, 0, |frame| frame);
                        answered.await
                    }
                };
                match outcome {
                    Ok(Some(answer)) => return answer,
                    outcome => outcome.is_err(),
                }
            }
        };
        if is_kept {
            // Detaching the service drops this future.
            pending::<()>().await;
        }
        context
            .fail(&session.node, Reason::SERVICE_ENDED, PROGRAM_ENDED)
            .await;
        Answer::refuse(PROGRAM_ENDED)
    }
}

impl Session {
    /// Counts one mention of the client's object.
    pub(super) fn use_export(self: &Arc<Self>, number: u64) -> ExportUse {
        let mut tables = self.tables();
        let export = tables.exports.entry(number).or_default();
        export.mentions += 1;
        export.uses += 1;
        ExportUse {
            session: Arc::clone(self),
            number,
            permit: None,
        }
    }

    pub(super) fn bind_export(&self, number: u64, reference: &Ref, is_published: bool) {
        let tables = &mut *self.tables();
        if let Some(export) = tables.exports.get_mut(&number) {
            export.is_published = is_published;
            if let Some(former) = export.reference.replace(reference.id()) {
                tables.export_numbers.remove(&former);
            }
            tables.export_numbers.insert(reference.id(), number);
        }
    }

    /// The references for a frame's slots. It counts every mention, even if it fails.
    pub(super) async fn resolve(self: &Arc<Self>, slots: &[u64]) -> Result<Vec<Ref>, SessionError> {
        let uses: Vec<_> = slots
            .iter()
            .map(|&number| is_export(number).then(|| self.use_export(number)))
            .collect();
        let mut references = Vec::new();
        for (&number, export) in slots.iter().zip(uses) {
            references.push(match export {
                Some(export) => self.export(export).await?,
                None => self.tables().reference(number)?,
            });
        }
        Ok(references)
    }

    async fn export(&self, export: ExportUse) -> Result<Ref, SessionError> {
        let number = export.number;
        if let Some(reference) = self.exported(number).await? {
            return Ok(reference);
        }
        let service = export.into_service(false)?;
        let reference = self.node.refs().export(service).await?;
        self.bind_export(number, &reference, false);
        Ok(reference)
    }

    async fn exported(&self, number: u64) -> Result<Option<Ref>, SessionError> {
        let weak = self
            .tables()
            .exports
            .get(&number)
            .and_then(|export| export.reference);
        match weak {
            Some(weak) => Ok(weak.upgrade(&self.node).await?),
            None => Ok(None),
        }
    }

    /// An object that nobody holds needs no revocation.
    pub(super) async fn revoke_export(
        &self,
        number: u64,
        reason: Reason,
        text: &str,
    ) -> Result<(), SessionError> {
        match self.exported(number).await? {
            Some(reference) if reference.state() == RefState::Live => {
                Ok(reference.revoke_soft(reason, text).await?)
            }
            _ => Ok(()),
        }
    }

    pub(super) async fn end_exports(&self) {
        let mut revocations = Vec::new();
        for (&number, _) in self
            .tables()
            .exports
            .iter()
            .filter(|(_, export)| !export.is_published)
        {
            revocations.push(self.revoke_export(number, Reason::SERVICE_ENDED, PROGRAM_ENDED));
        }
        // They fail only with the store or the node, which ends the exports too.
        join_all(revocations).await;
    }

    pub(super) async fn answer(self: &Arc<Self>, frame: &Frame<'_>) {
        let body = frame.body.to_vec().into();
        let answer = match self.resolve(&frame.slots).await {
            _ if frame.kind == Kind::Refuse => Answer::Refused(body),
            Ok(references) => Answer::typed(body, references),
            Err(SessionError { code, message, .. }) => {
                tracing::warn!(
                    code,
                    "cannot send the result of a program's method: {message}"
                );
                Answer::refuse(&format!(
                    "the method ran, but its result cannot be sent: {message}"
                ))
            }
        };
        let mut tables = self.tables();
        for number in &frame.slots {
            if let Some(export) = tables.exports.get_mut(number) {
                export.is_returned = true;
            }
        }
        let waiting = tables
            .incoming
            .get_mut(&frame.id)
            .and_then(|call| call.answer.take());
        if let Some(waiting) = waiting {
            let _ = waiting.send(Some(answer));
        }
    }
}
