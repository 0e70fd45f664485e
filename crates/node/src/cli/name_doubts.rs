//! Warns of contact names that may stand for the wrong member.

use overlane_core::Did;
use overlane_node::contacts::{ContactList, NameDoubt};

use super::depths;
use super::output::{Output, names, notice};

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
    doubts.retain(|&(did, doubt)| is_selected(did, doubt));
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
