//! The C library's heap.

/// Returns the heap's free pages to the system. Only glibc needs that, because it keeps all free memory that lies
/// below memory in use. Other threads that allocate may have to wait meanwhile.
pub fn trim_heap() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    glibc::malloc_trim(0);
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[expect(unsafe_code, reason = "neither rustix nor nix has this call")]
mod glibc {
    // SAFETY: This is the declaration of `malloc.h`. The call takes any number, and locks each arena that it visits.
    unsafe extern "C" {
        pub(super) safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
    }
}
