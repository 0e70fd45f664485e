//! Changes that a running node saves in its `config.toml`.

use overlane_home::HomeDir;
use parking_lot::Mutex;

use crate::Node;

/// Held while the file is read and rewritten.
static EDITING: Mutex<()> = Mutex::new(());

/// Runs `edit` on a blocking thread. `None` if the node has no home, or has stopped.
pub(crate) async fn edit_config<T: Send + 'static>(
    node: &Node,
    edit: impl FnOnce(&HomeDir) -> T + Send + 'static,
) -> Option<T> {
    node.check_running().ok()?;
    let home = node.contacts().home()?.clone();
    let edited = tokio::task::spawn_blocking(move || {
        let _editing = EDITING.lock();
        edit(&home)
    });
    edited.await.ok()
}
