//! Cancels the program's handlers and methods when their node stops.
//!
//! Invariant: a handler does not run on beside its repeat in a reopened home, unless it has asked for the stop itself.

use std::cell::Cell;
use std::pin::pin;

use tokio::task::unconstrained;

tokio::task_local! {
    static IS_SPARED: Cell<bool>;
}

/// Runs `handler`, and drops it at its first `await` after `stopped` has resolved. Returns `None` then.
pub(crate) async fn until<T>(
    stopped: impl Future<Output = ()>,
    handler: impl Future<Output = T>,
) -> Option<T> {
    let mut handler = pin!(handler);
    let cancellable = async {
        tokio::select! {
            biased;
            output = &mut handler => return Some(output),
            // A busy handler spends the task's whole budget.
            () = unconstrained(stopped) => {}
        }
        if IS_SPARED.with(Cell::get) {
            return Some(handler.await);
        }
        None
    };
    IS_SPARED.scope(Cell::new(false), cancellable).await
}

/// Lets the current handler, if there is one, go on after the shutdown that it waits for.
pub(crate) fn spare_current() {
    let _ = IS_SPARED.try_with(|is_spared| is_spared.set(true));
}
