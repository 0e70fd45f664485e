//! Finds out whether the standard output can be written at all.
//!
//! Writing does not tell: the standard library reports success if the descriptor is closed or read-only. On Unix it also
//! opens `/dev/null` in place of a closed one before `main`, exactly as Python's `DEVNULL` does. So the descriptor is
//! examined when the program is loaded.

/// Whether the program was started with a standard output that is open for writing.
#[cfg(unix)]
pub fn stdout_is_writable() -> bool {
    unix::IS_WRITABLE.load(std::sync::atomic::Ordering::Relaxed)
}

/// Whether the program has a standard output.
#[cfg(windows)]
pub fn stdout_is_writable() -> bool {
    use std::os::windows::io::AsRawHandle;

    !std::io::stdout().as_raw_handle().is_null()
}

#[cfg(unix)]
#[expect(
    unsafe_code,
    reason = "only a constructor runs before the standard library's start"
)]
mod unix {
    use std::os::fd::BorrowedFd;
    use std::sync::atomic::{AtomicBool, Ordering};

    use rustix::fs::{OFlags, fcntl_getfl};

    pub(super) static IS_WRITABLE: AtomicBool = AtomicBool::new(true);

    // SAFETY: The loader calls the functions in this section, and this one needs nothing that `main` sets up.
    #[used]
    #[cfg_attr(
        target_vendor = "apple",
        unsafe(link_section = "__DATA,__mod_init_func")
    )]
    #[cfg_attr(not(target_vendor = "apple"), unsafe(link_section = ".init_array"))]
    static CONSTRUCTOR: extern "C" fn() = examine;

    extern "C" fn examine() {
        // SAFETY: The descriptor is only asked for its flags, which fails if it is closed.
        let flags = fcntl_getfl(unsafe { BorrowedFd::borrow_raw(1) });
        let is_writable = flags.is_ok_and(|flags| flags.intersects(OFlags::WRONLY | OFlags::RDWR));
        IS_WRITABLE.store(is_writable, Ordering::Relaxed);
    }
}
