//! Arguments of `contact`.

use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum Contact {
    /// Give an account a name, or rename it
    ///
    /// The name then works wherever a DID does. A team's ticket from `overlane invite` needs
    /// `overlane join` first. Between open nodes, this node also stays linked to the ticket's address.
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
    ///
    /// A member keeps its published name, which only `member rename` changes.
    #[command(
        after_help = "Example: overlane contact remove bob\n\nExit code 1 if it is not a contact."
    )]
    Remove {
        /// A contact name or any other peer identifier
        peer: String,
    },
    /// Add tags to a contact, for `send --tag`
    ///
    /// An account without a name becomes a contact, named after the first tag and its DID.
    #[command(after_help = "Example: overlane contact tag bob sensor berlin")]
    Tag {
        /// A contact name or any other peer identifier
        peer: String,
        /// 1 to 32 letters, digits or the characters - _ . @, in any case
        #[arg(value_name = "TAG", required = true)]
        tags: Vec<String>,
    },
    /// Remove tags from a contact
    #[command(
        after_help = "Example: overlane contact untag bob berlin\n\nExit code 1 if it has none of them."
    )]
    Untag {
        /// A contact name or any other peer identifier
        peer: String,
        /// The tags to remove
        #[arg(value_name = "TAG", required = true)]
        tags: Vec<String>,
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
