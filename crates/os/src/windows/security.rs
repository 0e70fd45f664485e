//! Access control lists: makes owner-only ones, and summarises others as Unix modes.

use std::ffi::c_void;
use std::fs::File;
use std::io;
use std::os::windows::io::AsRawHandle;
use std::ptr::null_mut;
use std::sync::OnceLock;

use windows_sys::Win32::Foundation::{GENERIC_ALL, GENERIC_READ, GENERIC_WRITE, LocalFree};
use windows_sys::Win32::Security::Authorization::{
    ConvertSidToStringSidW, ConvertStringSecurityDescriptorToSecurityDescriptorW, GetSecurityInfo,
    SDDL_REVISION_1, SE_FILE_OBJECT,
};
use windows_sys::Win32::Security::{
    ACCESS_ALLOWED_ACE, DACL_SECURITY_INFORMATION, GetAce, GetTokenInformation, INHERIT_ONLY_ACE,
    OWNER_SECURITY_INFORMATION, PSID, SECURITY_ATTRIBUTES, TOKEN_QUERY, TOKEN_USER, TokenUser,
};
use windows_sys::Win32::Storage::FileSystem::{
    DELETE, FILE_APPEND_DATA, FILE_DELETE_CHILD, FILE_READ_DATA, FILE_TYPE_DISK, FILE_WRITE_DATA,
    GetFileType, WRITE_DAC, WRITE_OWNER,
};
use windows_sys::Win32::System::Threading::{GetCurrentProcess, OpenProcessToken};

use super::{check, owned, wide};
use crate::Access;

/// The system and the administrators, who can take any file anyway, and a file's own owner.
const TRUSTED: [&str; 4] = ["S-1-5-18", "S-1-5-32-544", "S-1-3-0", "S-1-3-4"];

/// Plain and conditional entries that grant access. They begin alike.
const ALLOWING_TYPES: [u8; 2] = [0, 9];

const READING: u32 = GENERIC_ALL | GENERIC_READ | FILE_READ_DATA;
const WRITING: u32 = GENERIC_ALL
    | GENERIC_WRITE
    | FILE_WRITE_DATA
    | FILE_APPEND_DATA
    | FILE_DELETE_CHILD
    | DELETE
    | WRITE_DAC
    | WRITE_OWNER;

/// Memory that the system allocated for the caller.
struct Local(*mut c_void);

impl Drop for Local {
    fn drop(&mut self) {
        // SAFETY: the pointer is null or came from `LocalAlloc`.
        unsafe { LocalFree(self.0) };
    }
}

/// # Safety
/// `sid` points to a security identifier.
unsafe fn sid_text(sid: PSID) -> io::Result<String> {
    let mut text = null_mut();
    // SAFETY: on success, `text` is a terminated string, which lives until `_free` is dropped.
    unsafe {
        check(ConvertSidToStringSidW(sid, &mut text))?;
        let _free = Local(text.cast());
        let units = (0..).map(|at| *text.add(at)).take_while(|it| *it != 0);
        Ok(String::from_utf16_lossy(&Vec::from_iter(units)))
    }
}

fn own_sid() -> io::Result<&'static str> {
    static SID: OnceLock<String> = OnceLock::new();
    if let Some(sid) = SID.get() {
        return Ok(sid);
    }
    // The words align a `TOKEN_USER`, and leave room for the longest identifier after it.
    let (mut token, mut buffer, mut bytes) = (null_mut(), [0_usize; 32], 0);
    // SAFETY: the buffer has the stated size, and holds a `TOKEN_USER` after a successful call.
    let sid = unsafe {
        check(OpenProcessToken(
            GetCurrentProcess(),
            TOKEN_QUERY,
            &mut token,
        ))?;
        let _close = owned(token)?;
        let (size, at) = (size_of_val(&buffer) as u32, buffer.as_mut_ptr());
        check(GetTokenInformation(
            token,
            TokenUser,
            at.cast(),
            size,
            &mut bytes,
        ))?;
        sid_text((*at.cast::<TOKEN_USER>()).User.Sid)?
    };
    Ok(SID.get_or_init(|| sid))
}

/// An identifier's last number, which distinguishes the users of one machine.
fn relative_id(sid: &str) -> u32 {
    let last = sid.rsplit('-').next().and_then(|it| it.parse().ok());
    last.unwrap_or(1).max(1)
}

pub fn user() -> u32 {
    relative_id(own_sid().unwrap_or_default())
}

/// Calls `create` with attributes that admit only this user and [`TRUSTED`] accounts, and that a
/// directory passes on.
pub(super) fn with_private<T>(
    create: impl FnOnce(&mut SECURITY_ATTRIBUTES) -> io::Result<T>,
) -> io::Result<T> {
    let own = own_sid()?;
    let entries = [own, "SY", "BA"].map(|sid| format!("(A;OICI;FA;;;{sid})"));
    let text = wide(format!("O:{own}D:P{}", entries.concat()));
    let mut descriptor = Local(null_mut());
    // SAFETY: the text is terminated, and the size is optional.
    check(unsafe {
        ConvertStringSecurityDescriptorToSecurityDescriptorW(
            text.as_ptr(),
            SDDL_REVISION_1,
            &mut descriptor.0,
            null_mut(),
        )
    })?;
    create(&mut SECURITY_ATTRIBUTES {
        nLength: size_of::<SECURITY_ATTRIBUTES>() as u32,
        lpSecurityDescriptor: descriptor.0,
        bInheritHandle: 0,
    })
}

pub fn access(file: &File) -> io::Result<Access> {
    let (own, handle) = (own_sid()?, file.as_raw_handle());
    let is_trusted = |sid: &str| sid == own || TRUSTED.contains(&sid);
    let mut access = Access {
        owner: user(),
        group: 0,
        mode: 0o600,
    };
    let (mut owner, mut list, mut descriptor) = (null_mut(), null_mut(), Local(null_mut()));
    // SAFETY: the handle is open. `owner`, `list` and the entries point into `descriptor`, and an
    // entry's body is read only if its type has that layout.
    unsafe {
        if GetFileType(handle) != FILE_TYPE_DISK {
            return Ok(access);
        }
        let parts = OWNER_SECURITY_INFORMATION | DACL_SECURITY_INFORMATION;
        let (group, audit) = (null_mut(), null_mut());
        match GetSecurityInfo(
            handle,
            SE_FILE_OBJECT,
            parts,
            &mut owner,
            group,
            &mut list,
            audit,
            &mut descriptor.0,
        ) {
            0 => {}
            code => return Err(io::Error::from_raw_os_error(code.cast_signed())),
        }
        // A file without a list, as on FAT, is open to everyone.
        if owner.is_null() || list.is_null() {
            return Ok(Access {
                mode: 0o666,
                ..access
            });
        }
        let owner = sid_text(owner)?;
        if !is_trusted(&owner) {
            // Users of different domains can share a number.
            let number = Some(relative_id(&owner)).filter(|it| *it != access.owner);
            access.owner = number.unwrap_or(u32::MAX);
        }
        for index in 0..(*list).AceCount {
            let mut entry = null_mut();
            check(GetAce(list, index.into(), &mut entry))?;
            let entry = entry.cast::<ACCESS_ALLOWED_ACE>();
            let header = (*entry).Header;
            if ALLOWING_TYPES.contains(&header.AceType)
                && u32::from(header.AceFlags) & INHERIT_ONLY_ACE == 0
                && !is_trusted(&sid_text((&raw mut (*entry).SidStart).cast())?)
            {
                for (rights, bits) in [(READING, 0o044), (WRITING, 0o022)] {
                    if (*entry).Mask & rights != 0 {
                        access.mode |= bits;
                    }
                }
            }
        }
    }
    Ok(access)
}
