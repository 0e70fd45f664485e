//! Reads the clocks of dialling nodes from their offers, including refused ones.

use std::sync::mpsc;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use futures_util::TryStreamExt;
use overlane_core::NetworkId;
use overlane_core::identity::VerifyContext;
use overlane_core::signal::Offer;

use super::Observer;

impl Observer {
    /// Observes the offers that are posted to `router`, without changing its responses.
    pub(crate) fn watch_offers(&self, router: Router, network: NetworkId) -> Router {
        router.layer(from_fn_with_state((self.clone(), network), observe))
    }

    /// Records the signer's clock if the offer was valid when it was issued.
    fn offered(&self, bytes: &[u8], network: NetworkId) {
        let Ok(offer) = Offer::from_bytes(bytes) else {
            return;
        };
        let now_ms = offer.life().issued_ms;
        if let Ok(offer) = offer.verify(&VerifyContext { network, now_ms }) {
            self.clock_read(offer.signer().to_string(), now_ms, false);
        }
    }
}

async fn observe(
    State((observer, network)): State<(Observer, NetworkId)>,
    request: Request,
    next: Next,
) -> Response {
    if request.method() != Method::POST {
        return next.run(request).await;
    }
    // Only chunks that the route reads are copied, so its size limit and deadline apply.
    let (copy, chunks) = mpsc::channel();
    let request = request.map(|body| {
        let stream = body.into_data_stream();
        Body::from_stream(stream.inspect_ok(move |chunk| drop(copy.send(chunk.clone()))))
    });
    let response = next.run(request).await;
    if matches!(response.status(), StatusCode::OK | StatusCode::FORBIDDEN) {
        let bytes: Vec<u8> = chunks.try_iter().flatten().collect();
        observer.offered(&bytes, network);
    }
    response
}
