//! The `overlane` command: runs a node as a daemon, and controls it.

mod cli;

fn main() -> std::process::ExitCode {
    cli::main()
}
