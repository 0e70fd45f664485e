//! Windows. The Unix module documents the items that both export.

#![expect(unsafe_code, reason = "the standard library lacks these Win32 calls")]
#![allow(missing_docs, reason = "documented once, for Unix")]

mod files;
#[cfg(feature = "pipe")]
pub mod pipe;
mod security;
pub mod service;

use std::ffi::OsStr;
use std::io;
use std::os::windows::ffi::OsStrExt;
use std::os::windows::io::{AsRawHandle, FromRawHandle, OwnedHandle};
use std::os::windows::process::CommandExt;
use std::process::{Child, Command};
use std::time::Duration;

pub use files::{
    Dir, access_at, check_writable, create_private_dir, create_private_dirs, create_with_mode,
    file_id, file_id_at, flush, flush_file_system, free_bytes, open_input, open_no_follow,
    open_own_file, open_private, path_from_bytes, try_lock, write_behind,
};
pub use security::{access, user};
pub use service::request_stop;
use windows_sys::Win32::Foundation::{
    HANDLE, HANDLE_FLAG_INHERIT, INVALID_HANDLE_VALUE, SetHandleInformation,
};
use windows_sys::Win32::Storage::FileSystem::{FILE_TYPE_PIPE, GetFileType};
use windows_sys::Win32::System::SystemInformation::GetTickCount64;
use windows_sys::Win32::System::Threading::{CREATE_NEW_PROCESS_GROUP, DETACHED_PROCESS};
use windows_sys::core::BOOL;

pub fn uptime() -> Duration {
    // SAFETY: the call has no arguments and cannot fail.
    Duration::from_millis(unsafe { GetTickCount64() })
}

pub fn shell(line: &str) -> Command {
    let mut shell = Command::new(std::env::var_os("ComSpec").unwrap_or_else(|| "cmd.exe".into()));
    // `/v:on` enables `!NAME!`, which, unlike `%NAME%`, is never parsed as part of the command.
    shell.raw_arg(format!("/d /v:on /s /c \"{line}\""));
    shell
}

// Windows has no such limit on sockets.
pub fn raise_open_files(_wanted: u64) -> io::Result<()> {
    Ok(())
}

pub fn detach(command: &mut Command) {
    // The child would also inherit these, and a reader of our output would wait for it to exit.
    for handle in [
        io::stdin().as_raw_handle(),
        io::stdout().as_raw_handle(),
        io::stderr().as_raw_handle(),
    ] {
        // SAFETY: the call accepts any handle.
        unsafe { SetHandleInformation(handle, HANDLE_FLAG_INHERIT, 0) };
    }
    command.creation_flags(DETACHED_PROCESS | CREATE_NEW_PROCESS_GROUP);
}

pub fn stdout_has_reader() -> bool {
    // SAFETY: the call accepts any handle.
    unsafe { GetFileType(io::stdout().as_raw_handle()) == FILE_TYPE_PIPE }
}

pub fn stdout_is_closed() -> bool {
    false
}

pub fn stdout_backlog_bytes() -> Option<u64> {
    (!stdout_has_reader()).then_some(0)
}

pub fn open_files_max() -> Option<u64> {
    None
}

pub fn spawn_tree(command: &mut Command) -> io::Result<Child> {
    command.spawn()
}

pub fn kill_tree(pid: u32) -> io::Result<()> {
    let mut kill = Command::new("taskkill");
    kill.args(["/f", "/t", "/pid", &pid.to_string()])
        .output()
        .map(drop)
}

fn wide(text: impl AsRef<OsStr>) -> Vec<u16> {
    text.as_ref().encode_wide().chain([0]).collect()
}

fn check(succeeded: BOOL) -> io::Result<()> {
    match succeeded {
        0 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}

fn is(error: &io::Error, code: u32) -> bool {
    error.raw_os_error() == Some(code.cast_signed())
}

/// # Safety
/// `handle` is the result of the latest call, and nothing else owns it.
unsafe fn owned(handle: HANDLE) -> io::Result<OwnedHandle> {
    match handle.is_null() || handle == INVALID_HANDLE_VALUE {
        true => Err(io::Error::last_os_error()),
        // SAFETY: the handle is open, and the caller hands it over.
        false => Ok(unsafe { OwnedHandle::from_raw_handle(handle) }),
    }
}
