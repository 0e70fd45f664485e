//! Warns of contact names that may stand for the wrong member.

use overlane_core::Did;
use overlane_daemon::api::checks::words::{describe_doubts, doubts_remedy};
use overlane_node::contacts::{NameDoubt, valid_name};
use overlane_node::home::Home;

use super::output::{Output, names, notice};

/// Warns of each argument that is a published name which a contact of unknown origin hides. It reads the raw
/// arguments, so that no command or option can be left out.
pub(super) fn warn_of_shadowing(home: &Home, output: &Output) {
    let Some(team) = super::team::saved(home) else {
        return;
    };
    for argument in super::secret_arguments::typed().into_iter().skip(1) {
        for name in argument
            .to_string_lossy()
            .split(['=', ','])
            .flat_map(valid_name)
        {
            if team.names().find(&name).is_some()
                && let Ok(contacts) = names::load(home)
                && let Some((contact, NameDoubt::Shadowing(member))) =
                    contacts.list().doubt_about(&name)
            {
                let overlane = &output.overlane;
                notice(format_args!(
                    "warning: {name} leads to your contact {contact}, but the team's {name} is {member}; \
                     choose with `{overlane} member accept {name}` or `{overlane} contact add {name} {contact}`"
                ));
            }
        }
    }
}

/// Warns if a recipient was selected by a name or tag that is in doubt.
pub(super) fn warn(recipient: Option<&str>, tag: Option<&str>, output: &Output) {
    let Some(list) = names::current() else {
        return;
    };
    let by_name = recipient.filter(|text| text.trim().parse::<Did>().is_err());
    let named = by_name
        .and_then(|name| list.resolve(name, []).ok())
        .map(|found| found.did);
    let tagged = tag
        .and_then(|tag| list.tagged(tag).ok())
        .unwrap_or_default();
    let is_selected =
        |did, doubt| named == Some(did) || doubt == NameDoubt::Claimed && tagged.contains(&did);
    if let Some(found) = describe_doubts(&list, is_selected) {
        notice(format_args!(
            "warning: {found}; {}",
            doubts_remedy(&output.overlane)
        ));
    }
}
