//! Whether a server governs its team, and must therefore be trusted.

use overlane_link::http::NodeUrl;

use super::{Facts, Running, Severity, Step};

/// Warns on a server that is the owner or an administrator, and on an administrator whose server is one.
pub(super) fn step(facts: &Facts, running: &Running) -> Option<Step> {
    let team = facts.membership.as_ref()?;
    if !team.governs_others() {
        return None;
    }
    let is_public = |url: &NodeUrl| !url.is_local() && !url.is_private();
    let has_public =
        |urls: &str| NodeUrl::parse_list(urls).is_ok_and(|urls| urls.iter().any(is_public));
    let mut own_urls = running.stated_urls.iter().chain(&running.status.url);
    let is_server = own_urls.any(|url| has_public(url));
    let peers = running.status.peers.iter();
    let dialled = peers.filter(|peer| has_public(&peer.url));
    let mut servers = Vec::from_iter(dialled.filter_map(|peer| peer.did.as_ref()?.parse().ok()));
    servers.extend(is_server.then_some(team.account()));
    servers.retain(|server| *server == team.owner() || team.admins().any(|admin| admin == *server));
    let server = *servers.last()?;
    let name = facts.argument(&server.to_string());
    let program = |is_here| if is_here { &facts.overlane } else { "overlane" };
    let (role, next) = if server == team.owner() {
        let mut next = format!(
            "on a member that is no server, run `{} member recover --keep FILE` with the recovery key",
            program(!team.is_owner())
        );
        if team.recovery_key().is_none() {
            let owners = program(team.is_owner());
            next = format!("on the server, run `{owners} member recovery-key FILE`; then, {next}");
        }
        ("owns", next)
    } else {
        let owners = program(team.is_owner());
        let next = format!("on the owner's node, run `{owners} member dismiss {name}`");
        ("administers", next)
    };
    let found = format!("the server {name} {role} the team");
    let meaning = "anyone who controls that server can admit accounts and redirect names, and so read future messages";
    let step = Step::good("governance", "check that no server governs the team", found);
    Some(step.but(Severity::Advice, meaning, next))
}
