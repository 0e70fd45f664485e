//! The groups for tags, and what they wait for.

use overlane_core::{Coded, Did};
use overlane_peer::groups::codes::Problem;
use overlane_runtime::Node;
use overlane_runtime::groups::TagGroup;
use serde::{Deserialize, Serialize};

use super::problems::GroupWarning;

/// The most accounts that a message names.
const NAMED_MAX: usize = 5;

/// A group whose members are the holders of a tag. This node need not be in it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct TagGroupReport {
    /// The group's network-wide id.
    pub group: String,
    /// The owner's name for it.
    pub name: String,
    /// The tag.
    pub tag: String,
    /// The DID of its owner, which applies the tag.
    pub owner: String,
    /// The DIDs of the accounts that have the tag, and are no members yet.
    pub joining: Vec<String>,
    /// The DIDs of the members that have lost the tag or left the team, and still have the group's key.
    pub leaving: Vec<String>,
    /// What waits, and why.
    pub warnings: Vec<GroupWarning>,
}

impl TagGroupReport {
    pub(in crate::api) fn of(node: &Node, group: &TagGroup) -> Self {
        Self {
            group: group.group.to_string(),
            name: group.name.clone(),
            tag: group.tag.clone(),
            owner: group.owner.to_string(),
            joining: group.joining.iter().map(Did::to_string).collect(),
            leaving: group.leaving.iter().map(Did::to_string).collect(),
            warnings: warnings(node, group),
        }
    }
}

pub(super) fn warnings(node: &Node, group: &TagGroup) -> Vec<GroupWarning> {
    let contacts = node.contacts().list();
    let label = |did: &Did| {
        if *did == node.did() {
            return "this node".to_owned();
        }
        contacts
            .display_name(*did)
            .unwrap_or_else(|| did.to_string())
    };
    let list = |accounts: &[Did]| {
        let named = Vec::from_iter(accounts.iter().take(NAMED_MAX).map(label)).join(", ");
        match accounts.len().saturating_sub(NAMED_MAX) {
            0 => named,
            more => format!("{named} and {more} more"),
        }
    };
    let mut warnings = Vec::new();
    let mut warn = |code: &str, problem: String| {
        warnings.push(GroupWarning {
            group: group.group.to_string(),
            code: code.to_owned(),
            message: format!("group {}: {problem}", group.name),
        });
    };
    let owner = label(&group.owner);
    if !group.leaving.is_empty() {
        let leaving = list(&group.leaving);
        let problem =
            format!("its key stays with {leaving} until its owner, {owner}, has changed it");
        warn(Problem::REMOVAL_AWAITS_OWNER, problem);
    }
    if !group.joining.is_empty() {
        let joining = list(&group.joining);
        if group.is_full {
            warn(
                Problem::NOT_ADMITTED,
                format!("it has no room for {joining}"),
            );
        } else if group.owner == node.did() {
            warn(
                Problem::NOT_ADMITTED,
                format!(
                    "this node lacks a usable key of {joining}, or knows of a removal that it had lost"
                ),
            );
        } else {
            let problem = format!("its owner, {owner}, has yet to admit {joining}");
            warn(Problem::AWAITS_OWNER, problem);
        }
    }
    match &group.error {
        Some(error) if error.code() == "group/name_taken" => {
            let problem =
                "this node has another group of that name, and joins once it has left that one";
            warn(Problem::NAME_IN_USE, problem.to_owned());
        }
        Some(error) => warn(error.code(), error.to_string()),
        None => {}
    }
    warnings
}
