//! Owner-only named pipes.

use std::io;
use std::os::windows::io::AsRawHandle;

use tokio::net::windows::named_pipe::{NamedPipeClient, NamedPipeServer, ServerOptions};
use windows_sys::Win32::System::Pipes::GetNamedPipeServerProcessId;

use super::check;
use super::security::with_private;

/// Creates an instance of a pipe for this user's local processes. The first fails if the name is
/// taken.
pub fn create(name: &str, is_first: bool) -> io::Result<NamedPipeServer> {
    let mut options = ServerOptions::new();
    options
        .first_pipe_instance(is_first)
        .reject_remote_clients(true);
    // SAFETY: the attributes are valid during the call.
    with_private(|private| unsafe {
        options.create_with_security_attributes_raw(name, std::ptr::from_mut(private).cast())
    })
}

/// The process at the other end.
pub fn server_process_id(pipe: &NamedPipeClient) -> io::Result<u32> {
    let mut pid = 0;
    // SAFETY: the handle is open.
    check(unsafe { GetNamedPipeServerProcessId(pipe.as_raw_handle(), &mut pid) })?;
    Ok(pid)
}
