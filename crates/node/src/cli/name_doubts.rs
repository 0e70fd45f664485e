//! Warns of contact names that may stand for the wrong member.

use overlane_core::Did;
use overlane_node::contacts::{ContactList, NameDoubt, valid_name};
use overlane_node::home::Home;

use super::depths;
use super::output::{Output, names, notice};

/// Warns of each argument that is a published name which a contact of unknown origin hides. It reads the raw
/// arguments, so that no command or option can be left out.
pub(super) fn warn_of_shadowing(home: &Home, output: &Output) {
    let Some(team) = super::team::saved(home) else {
        return;
    };
    for argument in std::env::args_os().skip(1) {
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
    if let Some(found) = describe(&list, is_selected) {
        notice(format_args!(
            "warning: {found}; {}",
            remedy(&output.overlane)
        ));
    }
}

/// The selected doubts, if there are any.
pub(super) fn describe(
    list: &ContactList,
    is_selected: impl Fn(Did, NameDoubt) -> bool,
) -> Option<String> {
    let mut doubts = Vec::from_iter(list.name_doubts());
    // A hidden published name has a warning and a remedy of its own.
    doubts.retain(|&(did, doubt)| {
        is_selected(did, doubt) && !matches!(doubt, NameDoubt::Shadowing(_))
    });
    // A long list is cut short.
    doubts.sort_by_key(|&(_, doubt)| doubt == NameDoubt::Claimed);
    let sentences = doubts.iter().map(|&(did, doubt)| {
        let name = list.name(did).unwrap_or_default();
        match doubt {
            NameDoubt::Contested(rival) => {
                format!("the name {name} is claimed twice, also by {rival}")
            }
            NameDoubt::Disputed => {
                format!("the member named {name} has a newer certificate with another name")
            }
            _ => format!("the name {name} and its tags are only claimed, without a certificate"),
        }
    });
    (!doubts.is_empty()).then(|| depths::list(sentences, "; "))
}

pub(super) fn remedy(overlane: &str) -> String {
    format!(
        "compare `{overlane} contact list` with `id` on the device; `contact add NAME DID` confirms a name, or gives \
         another"
    )
}
