//! HTTP signalling with `fetch`.

use futures_util::future::select_ok;
use js_sys::{Array, Promise, Uint8Array};
use overlane_core::wire::bounds::SIGNAL_MAX_BYTES;
use overlane_core::wire::cbor::from_slice;
use overlane_peer::driver::SIGNAL_DEADLINE_MS;
use overlane_peer::driver::link::error::LinkError;
use overlane_peer::driver::link::http::{CONTENT_TYPE, HttpError, OFFER_PATH, Refusal};
use overlane_peer::driver::link::url::NodeUrl;
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;
use web_sys::{
    AbortController, ReadableStreamDefaultReader, ReadableStreamReadResult, RequestCredentials,
    RequestInit, RequestMode, Response,
};

use super::platform::{describe, sleep, timeout};

/// The head start of each URL of a node over the next (RFC 8305).
const STAGGER_MS: u64 = 250;

const OK: u16 = 200;

const SERVER_ERROR_MIN: u16 = 500;

#[wasm_bindgen]
extern "C" {
    fn fetch(url: &str, init: &RequestInit) -> Promise;
}

/// One request to the offer route. Dropping it aborts the request.
struct Request {
    init: RequestInit,
    controller: AbortController,
}

impl Request {
    fn new(method: &str) -> Result<Self, JsValue> {
        let (init, controller) = (RequestInit::new(), AbortController::new()?);
        init.set_method(method);
        init.set_credentials(RequestCredentials::Omit);
        init.set_signal(Some(&controller.signal()));
        Ok(Self { init, controller })
    }

    async fn send(&self, url: &NodeUrl) -> Result<Response, JsValue> {
        let response = JsFuture::from(fetch(&format!("{url}{OFFER_PATH}"), &self.init)).await?;
        Ok(response.unchecked_into())
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        self.controller.abort();
    }
}

/// Posts a signed offer, and returns the unverified answer.
pub(super) async fn post_offer(url: &NodeUrl, offer: &[u8]) -> Result<Vec<u8>, LinkError> {
    let post = async {
        let request = Request::new("POST")?;
        let header = Array::of2(&"content-type".into(), &CONTENT_TYPE.into());
        request.init.set_headers(&Array::of1(&header));
        request.init.set_body(&Uint8Array::from(offer));
        let response = request.send(url).await?;
        Ok((response.status(), read(&response).await?))
    };
    let posted = within(url, async { post.await.map_err(|it| failed(url, &it)) });
    match posted.await? {
        (OK, Some(answer)) => Ok(answer),
        (status, body) => Err(match body.and_then(|it| from_slice::<Refusal>(&it).ok()) {
            Some(refusal) => refusal.into_error(&url.to_string()),
            None if status >= SERVER_ERROR_MIN => {
                let meaning = "a proxy in between may be unable to reach the node";
                unreachable(url, &format!("HTTP status {status}; {meaning}"))
            }
            None => not_a_node(url, status),
        }),
    }
}

/// The body, or `None` if it is longer than any answer or refusal.
async fn read(response: &Response) -> Result<Option<Vec<u8>>, JsValue> {
    let Some(stream) = response.body() else {
        return Ok(None);
    };
    let (reader, mut body) = (ReadableStreamDefaultReader::new(&stream)?, Vec::new());
    loop {
        let read: ReadableStreamReadResult = JsFuture::from(reader.read()).await?.unchecked_into();
        if read.get_done() == Some(true) {
            return Ok(Some(body));
        }
        let chunk: Uint8Array = read.get_value().unchecked_into();
        if body.len() + chunk.length() as usize > SIGNAL_MAX_BYTES {
            return Ok(None);
        }
        body.extend(chunk.to_vec());
    }
}

/// Races `first` and `others`, and returns the first at which an HTTP server responds. No offer is
/// sent.
pub(super) async fn first_reachable(
    first: &NodeUrl,
    others: &[NodeUrl],
) -> Result<NodeUrl, LinkError> {
    let probe = async |url: &NodeUrl, delay_ms| {
        sleep(delay_ms).await;
        let request = Request::new("HEAD")?;
        request.init.set_mode(RequestMode::NoCors);
        request.send(url).await.map(|_| url.clone())
    };
    let probes = (0..).zip(std::iter::once(first).chain(others));
    let probes = probes.map(|(rank, url)| Box::pin(probe(url, rank * STAGGER_MS)));
    let raced = async { select_ok(probes).await.map_err(|it| failed(first, &it)) };
    Ok(within(first, raced).await?.0)
}

/// Limits a request to `url` to the signalling deadline.
pub(super) async fn within<T>(
    url: &NodeUrl,
    request: impl Future<Output = Result<T, LinkError>>,
) -> Result<T, LinkError> {
    let late = || unreachable(url, &format!("no response within {SIGNAL_DEADLINE_MS} ms"));
    let result = timeout(SIGNAL_DEADLINE_MS, request).await;
    result.ok_or_else(late)?
}

/// Browsers do not tell a page why a request failed.
fn failed(url: &NodeUrl, error: &JsValue) -> LinkError {
    let hint = "check that a current Overlane node runs there, and that the browser lets this page reach it";
    unreachable(
        url,
        &format!("{}; {hint}", describe(error).trim_end_matches('.')),
    )
}

pub(super) fn unreachable(url: &NodeUrl, cause: &str) -> LinkError {
    let (url, cause) = (url.to_string(), cause.to_owned());
    HttpError::Unreachable { url, cause }.into()
}

pub(super) fn not_a_node(url: &NodeUrl, status: u16) -> LinkError {
    let url = url.to_string();
    HttpError::NotANode { url, status }.into()
}
