//! `store migrate`: moves a stopped home to PostgreSQL and back.

use std::time::{Duration, Instant};

use overlane_daemon::api::counted;
use overlane_runtime::home::{Destination, Home, KeyLock, MigratedStore, Origin, Sources};

use super::keys;
use super::output::{Done, Failure, Output, Text, notice, size};

const PROGRESS_EVERY: Duration = Duration::from_secs(1);

pub(super) fn migrate(home: &Home, to: Destination, output: &Output) -> Result<Done, Failure> {
    let settings = home.settings(&Sources::of_process())?;
    let is_delegated_export = to == Destination::Embedded && home.is_delegated()?;
    let key_lock = match is_delegated_export || home.queues_are_encrypted() {
        true => keys::opening(home, &settings.config)?,
        false => keys::unattended(home, &settings.config).unwrap_or(KeyLock::Open),
    };
    if home.queues_are_encrypted() {
        // Fails before the database is taken out of service.
        home.unlocked(&key_lock)?;
    }
    let mut shown = Instant::now();
    let migrated = home.migrate(to, (&settings, &key_lock), &mut |store| {
        if shown.elapsed() >= PROGRESS_EVERY {
            shown = Instant::now();
            let verb = if store.is_verifying {
                "verifying"
            } else {
                "copying"
            };
            notice(format_args!("{verb} {}", amount(store)));
        }
    })?;
    keys::encrypt_queues(home, &key_lock);
    let mut all = settings.all();
    let variable = all.find(|it| it.name == "postgres.url" && it.value.is_some());
    output.answer(&migrated, |migrated| {
        let mut text = Text::default();
        for store in &migrated.stores {
            text.line(format_args!("{}, verified", amount(store)));
        }
        if to == Destination::Postgres {
            text.line("The node's data is in PostgreSQL.");
        } else {
            text.line("The node's data is in its home.");
            if let Some(Origin::Environment(name)) = variable.as_ref().map(|it| &it.origin) {
                text.line(format_args!("Unset {name} before you start it."));
            }
        }
        if let Some(kept) = &migrated.kept {
            let kept = kept.display();
            text.line(format_args!(
                "The former stores in {kept} are not used any more, and can be deleted."
            ));
        }
        text.line(format_args!("Start the node: {} start", output.overlane));
        text
    })?;
    Ok(Done::Yes)
}

fn amount(store: &MigratedStore) -> String {
    format!(
        "{}: {}, {}",
        store.store,
        counted(store.rows, "row"),
        size(store.bytes)
    )
}
