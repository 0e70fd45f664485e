//! Arguments of `store`.

use clap::Subcommand;
use clap::builder::TypedValueParser;
use overlane_runtime::home::{Destination, StoreName};

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum Store {
    /// Read and check the stores; exit code 1 if one is damaged
    #[command(after_help = "Example: overlane store verify groups")]
    Verify {
        /// The stores to check [default: all]
        #[arg(value_name = "STORE", value_parser = store_name(), ignore_case = true)]
        stores: Vec<StoreName>,
    },
    /// Rebuild damaged stores from their intact rows; exit code 1 if data was lost or damage remains
    ///
    /// The damaged file is kept in HOME/damaged. Lost mail and posts are fetched from other nodes
    /// once the node runs again. Intact stores are left alone. For the replay store, see
    /// `overlane replay`.
    #[command(after_help = "Example: overlane store repair")]
    Repair {
        /// The stores to repair [default: all]
        #[arg(value_name = "STORE", value_parser = store_name(), ignore_case = true)]
        stores: Vec<StoreName>,
    },
    /// Move the node's data into the database that postgres.url names, or back into the home
    ///
    /// Every row is compared after it is copied, and the source is not served afterwards. Repeat
    /// an interrupted command to resume it.
    #[command(after_help = "Example: overlane store migrate --to postgres")]
    Migrate {
        /// Where the data goes
        #[arg(long, value_name = "PLACE", value_parser = destination(), ignore_case = true)]
        to: Destination,
    },
}

fn destination() -> impl TypedValueParser<Value = Destination> {
    super::one_of(["postgres", "embedded"]).map(|name| match name.as_str() {
        "postgres" => Destination::Postgres,
        _ => Destination::Embedded,
    })
}

fn store_name() -> impl TypedValueParser<Value = StoreName> {
    let all = || StoreName::ALL.iter().copied();
    super::one_of(all().map(StoreName::name))
        .try_map(move |name| all().find(|it| it.name() == name).ok_or("no such store"))
}
