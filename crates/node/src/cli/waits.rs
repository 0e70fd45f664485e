//! Reports on standard error what a slow command is waiting for.

use std::convert::Infallible;
use std::future::Future;
use std::time::Duration;

use overlane_daemon::api::{Client, operations as op};
use tokio::time::sleep;

use super::output::notice;

/// The delay before the first report, and the polling interval.
const SAID_AFTER: Duration = Duration::from_secs(1);

/// The conditions that a send may wait for.
#[derive(Debug)]
pub(super) struct Waits {
    link_s: u64,
    /// The condition that follows once there is a link.
    then: Option<String>,
}

impl Waits {
    /// First for a link, at most `wait`, and afterwards for `then`.
    pub(super) fn of(wait: Duration, then: Option<String>) -> Self {
        let link_s = wait.as_secs();
        Self { link_s, then }
    }

    /// Awaits a request while reporting what it is waiting for.
    pub(super) async fn said<T>(&self, client: &Client, question: impl Future<Output = T>) -> T {
        let linked = async || {
            let links = client.send(op::LINKS).await;
            links
                .ok()
                .map(|links| links.links.iter().any(|link| link.up))
        };
        let say = |words: &str| notice(words);
        let pause = async || sleep(SAID_AFTER).await;
        tokio::select! {
            answer = question => answer,
            never = self.say(pause, linked, say) => match never {},
        }
    }

    /// Reports each wait once, when it begins.
    async fn say(
        &self,
        pause: impl AsyncFn(),
        linked: impl AsyncFn() -> Option<bool>,
        say: impl Fn(&str),
    ) -> Infallible {
        let mut said = None;
        loop {
            pause().await;
            let Some(linked) = linked().await else {
                continue;
            };
            if said == Some(linked) {
                continue;
            }
            said = Some(linked);
            match (linked, &self.then) {
                (false, _) => say(&format!(
                    "no link is up; waiting up to {} s for one",
                    self.link_s
                )),
                (true, Some(then)) => say(&format!("waiting until {then}")),
                (true, None) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};
    use std::future::{pending, ready};
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    #[test]
    fn a_long_wait_is_reported_once() {
        let waits = Waits {
            link_s: 10,
            then: Some("it answers".to_owned()),
        };
        let (looks, said) = (Cell::new(0), RefCell::new(Vec::new()));
        let end = Cell::new(0);
        let pause = async || match looks.get() < end.get() {
            true => ready(()).await,
            false => pending().await,
        };
        let look = async || {
            looks.set(looks.get() + 1);
            (looks.get() != 2).then_some(looks.get() > 4)
        };
        let note = |words: &str| said.borrow_mut().push(words.to_owned());
        let mut context = Context::from_waker(Waker::noop());
        let mut until = |count: usize| {
            end.set(count);
            looks.set(0);
            said.borrow_mut().clear();
            let mut telling = pin!(waits.say(pause, look, note));
            assert!(matches!(telling.as_mut().poll(&mut context), Poll::Pending));
            said.borrow().join("; ")
        };
        assert_eq!(until(0), "", "it may be a moment");
        let link = "no link is up; waiting up to 10 s for one";
        assert_eq!(until(4), link);
        assert_eq!(until(8), format!("{link}; waiting until it answers"));
    }
}
