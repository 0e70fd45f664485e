//! Arguments of `contact`.

use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum Contact {
    /// Give an account a name, or rename it
    ///
    /// The name then works wherever a DID does. With a ticket from `overlane invite`, this node also
    /// stays linked to the ticket's address, as after `overlane join`.
    #[command(after_help = "Example: overlane contact add bob TICKET")]
    Add {
        /// 1 to 32 letters, digits or the characters - _ . @
        name: String,
        /// An identifier that `overlane id` prints, a unique DID prefix, or a ticket of that account
        #[arg(value_name = "DID-OR-TICKET")]
        peer: String,
        /// Do not link to the address in the ticket
        #[arg(long)]
        no_join: bool,
    },
    /// List the contacts and the blocked accounts
    #[command(after_help = "Example: overlane contact list --json")]
    List,
    /// Remove a contact; a blocked account stays blocked
    #[command(
        after_help = "Example: overlane contact remove bob\n\nExit code 1 if it is not a contact."
    )]
    Remove {
        /// A contact name or any other peer identifier
        peer: String,
    },
    /// Refuse an account's messages, mail and file fetches, and hide its group posts
    #[command(after_help = "Example: overlane contact block bob")]
    Block {
        /// A contact name or any other peer identifier
        peer: String,
    },
    /// Remove a block
    #[command(
        after_help = "Example: overlane contact unblock bob\n\nExit code 1 if it is not blocked."
    )]
    Unblock {
        /// A contact name or any other peer identifier
        peer: String,
    },
}
