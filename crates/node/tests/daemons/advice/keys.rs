//! Advice about encrypted keys and queues.

use super::{User, hint};

/// A stopped node with one message in its queue, whose key is encrypted with the file `secret`.
fn sealed() -> User {
    let user = User::started("");
    user.ok("send self kept");
    user.ok("stop");
    user.paste("umask 077; seq 100 >secret");
    user.ok("key seal --key-file secret");
    user.ok("config set key.file \"$PWD/secret\"");
    user
}

#[test]
#[ignore = "slow"]
fn cli_an_exposed_secret_is_replaced_and_the_queue_stays_readable() {
    let ann = sealed();
    ann.paste("chmod 644 secret");
    let said = ann.refused("start", "key/secret_mode");
    ann.paste("echo a new passphrase >new; chmod 600 secret new");
    let resealed = ann.paste(&hint(&said, "key seal").replace("FILE", "new"));
    ann.refused("start", "home/key_locked");
    assert!(resealed.contains("set `key.passphrase_file`"), "{resealed}");
    ann.ok("config set key.passphrase_file \"$PWD/new\"");
    ann.ok("start");
    ann.gets(&ann, &["kept"]);
}

#[test]
#[ignore = "slow"]
fn cli_undecryptable_queues_are_regained_or_discarded() {
    let [ann, other] = [sealed(), sealed()];
    let replace_key = format!("cp '{}/account.key' home", other.0.home().display());
    ann.paste(&format!("cp -p home/account.key earlier; {replace_key}"));
    // A repair must not take the unreadable rows for damage.
    let repair = ann.prescribed("store repair");
    ann.shell(&repair);
    ann.paste("cp earlier home/account.key");
    ann.ok("start");
    ann.gets(&ann, &["kept"]);

    ann.ok("send self discarded");
    ann.ok("stop");
    ann.paste(&format!("{replace_key}; rm -r home/queues"));
    // The exit code reports that the deleted data is lost.
    assert_eq!(ann.shell(&repair).code, 1);
    ann.ok("start");
    ann.gets(&ann, &[]);
}
