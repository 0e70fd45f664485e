//! Tells a command that the shell could not run from one that ran and failed.

use std::env;
use std::path::PathBuf;
use std::process::ExitStatus;

const CMD_BUILTINS: &str = "assoc break call cd chdir cls color copy date del dir dpath echo endlocal erase \
    exit for ftype goto if keys md mkdir mklink move path pause popd prompt pushd rd rem ren rename rmdir set \
    setlocal shift start time title type ver verify vol";

/// Whether the exit status of [`shell`](crate::shell) means that the command is missing or not executable.
pub fn could_not_run(line: &str, status: ExitStatus) -> bool {
    match status.code() {
        Some(126 | 127 | 9009) => true,
        // `cmd` reports 9009 only from a batch file, and otherwise the code of any failure.
        Some(1) if cfg!(windows) => {
            let path = env::var_os("PATH").unwrap_or_default();
            let dirs = env::split_paths(&path).chain([PathBuf::new()]);
            let extensions = env::var("PATHEXT").unwrap_or_default() + ";.com;.exe;.bat;.cmd";
            cmd_lacks(line, dirs, &extensions)
        }
        _ => false,
    }
}

/// Whether `cmd` certainly has no command for the first word of a line.
fn cmd_lacks(line: &str, mut dirs: impl Iterator<Item = PathBuf>, extensions: &str) -> bool {
    let line = line.trim_start_matches([' ', '\t', '@', '(']);
    let name = match line.strip_prefix('"') {
        Some(quoted) => quoted.split('"').next(),
        None => line.split([' ', '\t', '&', '|']).next(),
    };
    let name = name.unwrap_or_default();
    // `echo.` and `cd\` are built in too.
    let stem = name.split(['.', '\\', ':']).next().unwrap_or_default();
    let is_builtin = CMD_BUILTINS
        .split(' ')
        .any(|builtin| builtin.eq_ignore_ascii_case(stem));
    let needs_parsing = name.contains(['%', '!', '^', '"', '<', '>', '(', ')', '/', ',', ';', '=']);
    let is_in = |dir: PathBuf| {
        let mut endings = extensions.split(';').chain([""]);
        endings.any(|ending| {
            dir.join(format!("{name}{ending}"))
                .symlink_metadata()
                .is_ok()
        })
    };
    !(is_builtin || needs_parsing || dirs.any(is_in))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_command_differs_from_a_failed_one() {
        for (line, is_missing) in [("no-such-handler x", true), ("exit 1", false)] {
            let status = crate::shell(line).output().unwrap().status;
            assert_eq!(could_not_run(line, status), is_missing, "{line}");
        }
    }

    #[test]
    fn cmd_lacks_only_a_plain_name_without_a_file() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["job.exe", "my job.bat"] {
            std::fs::write(dir.path().join(name), "").unwrap();
        }
        let lacks = |line| cmd_lacks(line, [dir.path().to_owned()].into_iter(), ".exe;.bat");
        for line in ["jbo", " @jbo.exe x", "\"my jbo\" x", "setup|job"] {
            assert!(lacks(line), "{line}");
        }
        for line in [
            "job x",
            "job.exe&x",
            "\"my job\" x",
            "EXIT 1",
            "echo.",
            "!JOB!",
            "2>nul job",
            "",
        ] {
            assert!(!lacks(line), "{line}");
        }
    }
}
