//! What replaces SIGTERM: a named event, and the controls of the service manager.

use std::fs::File;
use std::os::windows::io::{AsRawHandle, IntoRawHandle};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::{io, thread};

use windows_sys::Win32::Foundation::{ERROR_ALREADY_EXISTS, WAIT_OBJECT_0};
use windows_sys::Win32::System::Console::{STD_ERROR_HANDLE, SetStdHandle};
use windows_sys::Win32::System::Services::{
    RegisterServiceCtrlHandlerW, SERVICE_ACCEPT_SHUTDOWN, SERVICE_ACCEPT_STOP,
    SERVICE_CONTROL_SHUTDOWN, SERVICE_CONTROL_STOP, SERVICE_RUNNING, SERVICE_START_PENDING,
    SERVICE_STATUS, SERVICE_STOP_PENDING, SERVICE_STOPPED, SERVICE_TABLE_ENTRYW,
    SERVICE_WIN32_OWN_PROCESS, SetServiceStatus, StartServiceCtrlDispatcherW,
};
use windows_sys::Win32::System::Threading::{
    CreateEventW, EVENT_MODIFY_STATE, INFINITE, OpenEventW, SetEvent, WaitForSingleObject,
};
use windows_sys::core::PWSTR;

use super::security::with_private;
use super::{check, is, owned, wide};

/// How long the service manager should wait for a start or a stop.
const WAIT_HINT_MS: u32 = 90_000;

/// A daemon's state, as the service manager shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u32)]
pub enum State {
    /// It is opening its stores.
    Starting = SERVICE_START_PENDING,
    /// It serves its API.
    Running = SERVICE_RUNNING,
    /// It is shutting down.
    Stopping = SERVICE_STOP_PENDING,
    /// It has shut down on request. An exit in any other state triggers the recovery actions.
    Stopped = SERVICE_STOPPED,
}

static ON_STOP: OnceLock<fn()> = OnceLock::new();

/// The latest state, and the address of the status handle once the service manager has called.
static STATUS: Mutex<(State, Option<usize>)> = Mutex::new((State::Starting, None));

fn event_name(pid: u32) -> Vec<u16> {
    wide(format!(r"Global\overlane-stop-{pid}"))
}

/// Calls `on_stop` for each [`request_stop`] and each stop control. Call it once.
pub fn listen(on_stop: fn()) -> io::Result<()> {
    ON_STOP.get_or_init(|| on_stop);
    thread::Builder::new().spawn(|| {
        let mut name = [0];
        let entry = SERVICE_TABLE_ENTRYW {
            lpServiceName: name.as_mut_ptr(),
            lpServiceProc: Some(service_main),
        };
        let table = [entry, SERVICE_TABLE_ENTRYW::default()];
        // SAFETY: the table is terminated. The call fails unless this process is a service.
        unsafe { StartServiceCtrlDispatcherW(table.as_ptr()) };
    })?;
    let name = event_name(std::process::id());
    let event = with_private(|private| {
        // SAFETY: the name is terminated, and the handle is new.
        let event = unsafe { owned(CreateEventW(private, 0, 0, name.as_ptr())) }?;
        // An existing event may be another user's.
        match io::Error::last_os_error() {
            error if is(&error, ERROR_ALREADY_EXISTS) => Err(error),
            _ => Ok(event),
        }
    })?;
    thread::Builder::new().spawn(move || {
        // SAFETY: the handle is open.
        while unsafe { WaitForSingleObject(event.as_raw_handle(), INFINITE) } == WAIT_OBJECT_0 {
            on_stop();
        }
    })?;
    Ok(())
}

/// Asks a daemon to shut down gracefully.
pub fn request_stop(pid: i32) -> io::Result<()> {
    let name = event_name(pid.cast_unsigned());
    // SAFETY: the name is terminated, and the handle is new.
    unsafe {
        let event = owned(OpenEventW(EVENT_MODIFY_STATE, 0, name.as_ptr()))?;
        check(SetEvent(event.as_raw_handle()))
    }
}

/// Makes `file` the standard error of a process that has none.
pub fn default_stderr(file: File) {
    if io::stderr().as_raw_handle().is_null() {
        // SAFETY: the handle stays open for the rest of the process.
        unsafe { SetStdHandle(STD_ERROR_HANDLE, file.into_raw_handle()) };
    }
}

/// Reports a state to the service manager, if that started this process.
pub fn report(state: State) {
    update(|status| status.0 = state);
}

fn update(change: impl FnOnce(&mut (State, Option<usize>))) {
    let mut status = STATUS.lock().unwrap_or_else(PoisonError::into_inner);
    change(&mut status);
    let (state, Some(handle)) = *status else {
        return;
    };
    let status = SERVICE_STATUS {
        dwServiceType: SERVICE_WIN32_OWN_PROCESS,
        dwCurrentState: state as u32,
        dwControlsAccepted: match state {
            State::Running => SERVICE_ACCEPT_STOP | SERVICE_ACCEPT_SHUTDOWN,
            _ => 0,
        },
        dwWaitHint: WAIT_HINT_MS,
        ..SERVICE_STATUS::default()
    };
    // SAFETY: a status handle stays valid until the process exits.
    unsafe { SetServiceStatus(handle as _, &status) };
}

extern "system" fn service_main(_count: u32, _arguments: *mut PWSTR) {
    // SAFETY: the name is terminated. It is ignored for a service with its own process.
    let handle = unsafe { RegisterServiceCtrlHandlerW([0].as_ptr(), Some(control)) };
    update(|status| status.1 = (!handle.is_null()).then_some(handle as usize));
}

extern "system" fn control(code: u32) {
    if let (SERVICE_CONTROL_STOP | SERVICE_CONTROL_SHUTDOWN, Some(on_stop)) = (code, ON_STOP.get())
    {
        report(State::Stopping);
        on_stop();
    }
}
