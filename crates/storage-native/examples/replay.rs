//! Replay admission: Ben admits a request, restarts from his disk, and refuses its replay.
//!
//! `cargo run -p overlane-storage-native --example replay`

use overlane_core::Did;
use overlane_core::identity::Account;
use overlane_storage_native::admission::{Receiver, Sender, Senders};

const BEN: Did = Did([2; 20]);

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let folder = tempfile::tempdir()?;
    // A real program draws these 32 bytes at random, and keeps them secret.
    let ann = Sender::open(folder.path().join("ann"), Account::ed25519([1; 32].into())?)?;
    let start_ben = || Receiver::open(folder.path().join("ben"), BEN, Senders::only([ann.did()]));

    let payment = ann.sign(BEN, "pay 100")?;
    let ben = start_ben()?;
    assert!(receive(&ben, &payment));

    println!("Ben restarts, and keeps only his disk");
    drop(ben);
    let ben = start_ben()?;
    assert!(!receive(&ben, &payment));
    assert!(receive(&ben, &ann.sign(BEN, "pay 5")?));
    Ok(())
}

/// Returns whether the frame was admitted.
fn receive(receiver: &Receiver, frame: &[u8]) -> bool {
    let result = receiver.admit(frame);
    match &result {
        Ok(request) => println!("admitted: {}", request.body().escape_ascii()),
        Err(error) => println!("refused: {error}"),
    }
    result.is_ok()
}
