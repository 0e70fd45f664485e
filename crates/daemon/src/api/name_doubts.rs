//! Tells a caller, in a response header, that it has addressed a member by a name in doubt.

use std::cell::Cell;

use axum::http::HeaderValue;
use axum::response::Response;
use overlane_core::Did;
use overlane_runtime::contacts::{ContactList, NameDoubt};

/// Its value is the member's DID, a space, and the kind of doubt.
const HEADER: &str = "overlane-name-doubt";

tokio::task_local! {
    static DOUBT: Cell<Option<(Did, NameDoubt)>>;
}

/// Records a doubt for the response to the present request.
pub(super) fn note(doubt: Option<(Did, NameDoubt)>) {
    let _ = DOUBT.try_with(|noted| noted.set(noted.get().or(doubt)));
}

/// Records that a contact hides this published name. Every route reports that, and only sends report other doubts.
pub(super) fn note_shadowing(contacts: &ContactList, name: &str) {
    note(
        contacts
            .doubt_about(name)
            .filter(|(_, doubt)| matches!(doubt, NameDoubt::Shadowing(_))),
    );
}

/// Runs a route, and adds the header if the route has noted a doubt.
pub(super) async fn report(route: impl Future<Output = Response>) -> Response {
    let (mut response, doubt) = DOUBT
        .scope(Cell::new(None), async {
            (route.await, DOUBT.with(Cell::get))
        })
        .await;
    if let Some((did, doubt)) = doubt
        && let Ok(value) = HeaderValue::try_from(format!("{did} {}", doubt.name()))
    {
        response.headers_mut().insert(HEADER, value);
    }
    response
}
