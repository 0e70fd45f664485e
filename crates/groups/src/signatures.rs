//! Signs and verifies batches of posts, on the driver's threads if it lends any.
//!
//! Invariant: the threads change no result. Each call returns when its batch is done, and a post that they did not
//! prove valid is verified again when it is judged.

use std::fmt::Debug;
use std::sync::{Arc, mpsc};

use overlane_core::Did;
use overlane_core::group::{GroupId, GroupKey, KeyVersion, ValidPost};
use overlane_core::ordered::OrderedMap;

use super::wire::FrameBytes;
use super::{Groups, GroupsError};
use crate::Now;

/// The posts in one task, which takes several times as long as waking a thread.
const POSTS_PER_TASK: usize = 16;

/// Part of a batch.
pub type Task = Box<dyn FnOnce() + Send>;

/// Threads that share the cryptography of [`Groups`].
pub trait Workers: Debug + Send + Sync {
    /// Runs the tasks, in any order and on any thread. It may return before the last has finished, but must run or
    /// drop each one soon, because the caller blocks until then.
    fn run(&self, tasks: Vec<Task>);
}

/// A post or a table's entry before it is encrypted.
pub(super) struct Draft {
    pub(super) body: Vec<u8>,
    pub(super) nonce: [u8; 24],
    pub(super) key_version: Option<KeyVersion>,
}

impl Groups {
    /// Encrypts and signs one post for each draft. These posts need no verification here.
    pub(super) fn write_posts(
        &mut self,
        group: GroupId,
        key: GroupKey,
        drafts: Vec<Draft>,
        now: Now,
    ) -> Result<Vec<Vec<u8>>, GroupsError> {
        let signer = Arc::clone(&self.signer);

        let written = map(self.workers.as_deref(), drafts, move |drafts| {
            let write = |draft: &Draft| {
                ValidPost::write_entry(
                    group,
                    &key,
                    &signer,
                    &draft.body,
                    draft.nonce,
                    draft.key_version,
                    now.wall_ms,
                )
            };
            drafts.iter().map(write).collect()
        });
        let mut envelopes = Vec::with_capacity(written.len());
        for post in written {
            let (envelope, proof) = post?;
            if let Some(proof) = proof {
                self.logs.rules().remember(proof);
            }
            envelopes.push(envelope);
        }
        Ok(envelopes)
    }

    /// Verifies the posts in a message in batches, before its frames are handled one by one.
    pub(super) fn verify_ahead(&mut self, from: &Did, frames: &[FrameBytes<'_>], now: Now) {
        if frames.len() < 2 {
            return;
        }
        let envelopes =
            self.logs
                .to_be_judged(from, frames.iter().map(|frame| frame.0), now.wall_ms);
        let rules = self.logs.rules();
        let new = envelopes
            .into_iter()
            .filter(|envelope| !rules.knows(envelope));
        let new: Vec<Vec<u8>> = new.map(<[u8]>::to_vec).collect();
        let verifier = rules.verifier().clone();
        let secret = self.signer.batch_secret().clone();
        let verified = map(self.workers.as_deref(), new, move |envelopes| {
            verifier.verify_known(envelopes, &secret)
        });
        for post in verified.into_iter().flatten() {
            rules.remember(post);
        }
    }
}

/// Applies `work` to the items, a slice at a time, and returns the results in the same order.
fn map<T: Send + Sync + 'static, U: Send + 'static>(
    workers: Option<&dyn Workers>,
    items: Vec<T>,
    work: impl Fn(&[T]) -> Vec<U> + Send + Sync + 'static,
) -> Vec<U> {
    // A tab has no threads, and so need not download the code of the channel.
    let is_split = cfg!(not(target_family = "wasm")) && items.len() > POSTS_PER_TASK;
    let Some(workers) = workers.filter(|_| is_split) else {
        return work(&items);
    };
    let parts = items.len().div_ceil(POSTS_PER_TASK);
    let run_part = Arc::new(move |part: usize| -> Vec<U> {
        work(items.chunks(POSTS_PER_TASK).nth(part).unwrap_or_default())
    });
    let (sender, finished) = mpsc::channel();
    let task = |part| -> Task {
        let (run_part, sender) = (Arc::clone(&run_part), sender.clone());
        Box::new(move || drop(sender.send((part, run_part(part)))))
    };
    workers.run((0..parts).map(task).collect());
    drop(sender);
    let mut finished: OrderedMap<usize, Vec<U>> = finished.into_iter().collect();
    // A task that was dropped runs here.
    (0..parts)
        .flat_map(|part| finished.remove(&part).unwrap_or_else(|| run_part(part)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs the tasks in reverse on threads of their own, and drops every third.
    #[derive(Debug)]
    struct Unreliable;

    impl Workers for Unreliable {
        fn run(&self, tasks: Vec<Task>) {
            for (_, task) in tasks
                .into_iter()
                .enumerate()
                .rev()
                .filter(|(index, _)| index % 3 != 1)
            {
                std::thread::spawn(task);
            }
        }
    }

    #[test]
    fn law_workers_change_no_result() {
        for count in [
            0,
            POSTS_PER_TASK,
            POSTS_PER_TASK + 1,
            10 * POSTS_PER_TASK - 1,
        ] {
            let double = |numbers: &[usize]| numbers.iter().map(|number| 2 * number).collect();
            let doubled: Vec<usize> = map(Some(&Unreliable), (0..count).collect(), double);
            assert_eq!(doubled, Vec::from_iter((0..count).map(|number| 2 * number)));
        }
    }
}
