//! Which HTTP redirects a dial follows.

use super::NodeUrl;

/// The node that a redirect of `route` names. It must keep the route, so that a server cannot
/// make this node post to an arbitrary path.
pub(super) fn redirected(
    from: &NodeUrl,
    route: &str,
    location: &str,
) -> Result<NodeUrl, &'static str> {
    let target = url::Url::parse(&format!("{from}{route}")).and_then(|it| it.join(location));
    let target = target.map_err(|_| "it is not a URL")?;
    let base = target.as_str().strip_suffix(route);
    let next =
        NodeUrl::read(base.ok_or("it is not a node's route; a login page may be in the way")?)?;
    if from.is_tls() && !next.is_tls() {
        return Err("it downgrades https to http");
    }
    Ok(next)
}

#[cfg(test)]
mod tests {
    use super::super::OFFER_PATH;
    use super::*;

    #[test]
    fn redirects_keep_the_route_and_tls() {
        let from = NodeUrl::parse("https://a/old").unwrap();
        for (location, expected) in [
            ("/new/v1/offer", Some("https://a/new")),
            ("../../v1/offer", Some("https://a")),
            ("//b:1/v1/offer", Some("https://b:1")),
            ("http://a/v1/offer", None),
            ("/login", None),
            ("/admin?next=/v1/offer", None),
            ("file:///v1/offer", None),
        ] {
            let next = redirected(&from, OFFER_PATH, location)
                .ok()
                .map(|it| it.to_string());
            assert_eq!(next.as_deref(), expected, "{location}");
        }
    }
}
