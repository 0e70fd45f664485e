//! The address of a node.

use overlane_link::http::{HttpError, NodeUrl, URL_SEPARATOR};

use crate::input::complete_url;

/// The canonical form of a peer's address: `http[s]://HOST[:PORT][/PATH]`, or up to four such URLs
/// of one node separated by commas. `HOST:PORT` means HTTP, and `:PORT` this machine.
///
/// # Errors
/// A message that says what is wrong.
pub fn peer_url(text: &str) -> Result<String, String> {
    let completed: Vec<String> = text.split(URL_SEPARATOR).map(complete_url).collect();
    let text = &completed.join(URL_SEPARATOR);
    let invalid = |url: &str, cause: &str| format!("{url:?} is not a peer URL: {cause}");
    let urls = NodeUrl::parse_list(text).map_err(|error| match error {
        HttpError::Url { url, cause } => invalid(&url, &cause),
        other => other.to_string(),
    })?;
    let canonical: Vec<String> = urls.iter().map(NodeUrl::to_string).collect();
    // A bare `http://HOST` more likely lacks the node's port than means port 80.
    for (given, url) in text.split(URL_SEPARATOR).zip(&canonical) {
        if url.strip_suffix(":80") == Some(given.trim_end_matches('/')) {
            return Err(invalid(
                given,
                "the port is missing, as in http://127.0.0.1:7420",
            ));
        }
    }
    Ok(canonical.join(URL_SEPARATOR))
}

/// Parses the value of `public_url`, which may be empty.
pub(super) fn public_urls(text: &str) -> Result<Vec<NodeUrl>, String> {
    if text.trim().is_empty() {
        return Ok(Vec::new());
    }
    let urls = NodeUrl::parse_list(&peer_url(text)?).map_err(|error| error.to_string())?;
    match urls.iter().find(|url| url.is_local()) {
        Some(url) => Err(format!(
            "other machines cannot reach {url}: give this machine's public address or name"
        )),
        None => Ok(urls),
    }
}
