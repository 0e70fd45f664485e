//! Makes a [`Stream`](futures_util::Stream) of a reader whose errors are final.

use std::task::Poll;

/// Ends a stream after its first error, which its reader would repeat for ever.
#[derive(Debug, Default)]
pub(crate) struct UntilError {
    has_failed: bool,
}

impl UntilError {
    pub(crate) fn poll<T, E>(
        &mut self,
        read: impl FnOnce() -> Poll<Result<T, E>>,
    ) -> Poll<Option<Result<T, E>>> {
        if self.has_failed {
            return Poll::Ready(None);
        }
        let next = read();
        self.has_failed = matches!(next, Poll::Ready(Err(_)));
        next.map(Some)
    }
}
