//! Registers the socket of the interface watcher with tokio, and keeps it from child processes.

#[cfg(not(all(unix, not(target_os = "android"))))]
pub(super) use netwatcher::async_adapter::Tokio as Adapter;
#[cfg(all(unix, not(target_os = "android")))]
pub(super) use unix::Adapter;

#[cfg(all(unix, not(target_os = "android")))]
mod unix {
    use netwatcher::async_adapter::{AsyncFd, AsyncFdAdapter, AsyncFdRegistration};

    pub(crate) struct Adapter;

    impl AsyncFdAdapter for Adapter {
        #[expect(
            deprecated,
            reason = "the replacement is unsafe, and an `OwnedFd` stays open"
        )]
        fn register(socket: AsyncFd) -> std::io::Result<Box<dyn AsyncFdRegistration>> {
            // `netwatcher` opens the socket without close-on-exec, which a duplicate always has.
            let socket = socket.into_owned_fd().try_clone()?;
            Ok(Box::new(tokio::io::unix::AsyncFd::new(socket)?))
        }
    }
}
