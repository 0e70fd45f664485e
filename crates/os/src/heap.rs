//! The C library's heap. Only glibc needs these calls; elsewhere they do nothing.

/// Returns the heap's free pages to the system. glibc otherwise keeps all free memory that lies below memory in use.
/// Other threads that allocate may have to wait meanwhile.
pub fn trim_heap() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    glibc::malloc_trim(0);
}

/// Limits the free memory at the end of each thread's heap, which [`trim_heap`] cannot return. glibc's own limit grows
/// with the largest block, up to 64 MiB. A threshold that the environment gives to glibc stays in force.
pub fn limit_heap_slack(max_bytes: u32) {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    glibc::set_trim_threshold(max_bytes);
    #[cfg(not(all(target_os = "linux", target_env = "gnu")))]
    let _ = max_bytes;
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[expect(unsafe_code, reason = "neither rustix nor nix has these calls")]
mod glibc {
    use std::ffi::c_int;

    const M_TRIM_THRESHOLD: c_int = -1;
    const M_MMAP_THRESHOLD: c_int = -3;

    /// The largest value that glibc accepts, and that its own adjustment reaches.
    const MMAP_THRESHOLD_MAX_BYTES: c_int = if usize::BITS == 64 {
        32 << 20
    } else {
        512 << 10
    };

    // SAFETY: These are the declarations of `malloc.h`, and both calls take any numbers. `malloc_trim` locks each arena
    // that it visits. `mallopt` only sets thresholds here, as `free` itself does on any thread.
    unsafe extern "C" {
        pub(super) safe fn malloc_trim(pad: usize) -> c_int;
        safe fn mallopt(parameter: c_int, value: c_int) -> c_int;
    }

    fn is_tuned(variable: &str, tunable: &str) -> bool {
        std::env::var_os(variable).is_some()
            || std::env::var("GLIBC_TUNABLES").is_ok_and(|all| all.contains(tunable))
    }

    pub(super) fn set_trim_threshold(bytes: u32) {
        if is_tuned("MALLOC_TRIM_THRESHOLD_", "trim_threshold") {
            return;
        }
        // Setting either threshold stops glibc's adjustment of both. Each block above 128 KiB would then be mapped anew.
        if !is_tuned("MALLOC_MMAP_THRESHOLD_", "mmap_threshold") {
            mallopt(M_MMAP_THRESHOLD, MMAP_THRESHOLD_MAX_BYTES);
        }
        mallopt(M_TRIM_THRESHOLD, bytes.try_into().unwrap_or(c_int::MAX));
    }
}
