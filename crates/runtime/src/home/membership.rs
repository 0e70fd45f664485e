//! The `membership` file of a home in a private overlay.
//!
//! The key `overlay.owner` is written to `config.toml` before the file, so that a home which loses one of them stays in
//! its overlay. The team that a new home founds gets the key only with its first member; until then, the setting
//! `open` ends it.
//! Likewise, the empty file `confined` keeps a node confined if `membership` is lost.

use std::path::{Path, PathBuf};

use overlane_core::Did;
use overlane_home::internal::{save_locally, write_value};
use overlane_home::{HomeDir, files};
use overlane_peer::Now;
use overlane_peer::refs::References;
use zeroize::Zeroizing;

use super::{EditableHome, Home, HomeError, Settings, Sources};
use crate::NodeError;
use crate::contacts::{ContactList, name_inviter, release_owner_name, save_guests};
use crate::membership::{
    Choice, Invitation, MemberStatus, Membership, MembershipError, MembershipStore, Openness,
    RecoveryKey, at_start, new_recovery_key, or_founded, refuse_restored_founder, saved_members,
};
use crate::runtime::{Clock, has_shared_members};

impl Home {
    /// The membership that a node would start with here; `None` in an open network.
    ///
    /// # Errors
    /// The home has no account, or the file is damaged or contradicts `settings`.
    pub fn membership(&self, settings: &Settings) -> Result<Option<Membership>, NodeError> {
        let node = (settings.config.network, self.account_key()?.0.did());
        Ok(at_start(
            self.read_membership()?,
            self.choice(settings),
            node,
        )?)
    }

    pub(super) fn choice(&self, settings: &Settings) -> Choice {
        let openness = if settings.requires_open() {
            Openness::Required
        } else if settings.config.open {
            Openness::Configured
        } else {
            Openness::Closed
        };
        Choice {
            owner: settings.config.overlay_owner,
            openness,
            is_founder: self.is_founder(),
        }
    }

    /// As [`Members::list`](crate::membership::Members::list), from the files of a stopped node. Nobody
    /// is online, and no backlog is known.
    pub fn members(&self, membership: &Membership, contacts: &ContactList) -> Vec<MemberStatus> {
        saved_members(self, membership, contacts)
    }

    /// Makes the home's account the owner of a private overlay. The node must be stopped.
    ///
    /// # Errors
    /// The home is in use, cannot be written, or belongs to another overlay.
    pub fn make_private(&self, settings: &Settings) -> Result<(), NodeError> {
        let own = self.account_key()?.0.did();
        let home = self.lock_for_editing()?;
        home.mark_if_members_are_lost()?;
        let node = (settings.config.network, own);
        let mut file = MembershipFile::of(&home);
        let saved = or_founded(self.read_membership()?, &file)?;
        let choice = Choice {
            owner: Some(own),
            ..Choice::default()
        };
        if let Some(membership) = at_start(saved, choice, node)? {
            home.configure_owner(membership.overlay().owner)?;
            file.save(&membership)?;
        }
        Ok(())
    }

    /// Makes the team that the home has founded by default a chosen one, which the setting `open` does not end. It
    /// changes no other home, and the node may be running.
    ///
    /// # Errors
    /// The home cannot be read or written.
    pub fn keep_private(&self) -> Result<(), NodeError> {
        if self.is_founder() && self.read_membership()?.is_none_or(|saved| saved.is_alone()) {
            let own = self.account_key()?.0.did();
            self.configure_owner(self.configured_owner()?.unwrap_or(own))?;
        }
        Ok(())
    }

    /// Saves the setting `open`, and ends the team of a founder that has admitted nobody. The node must be stopped.
    ///
    /// # Errors
    /// The home is in use, cannot be written, or is in an overlay that may have other members.
    pub fn make_open(&self, settings: &Settings) -> Result<(), NodeError> {
        let node = (settings.config.network, self.account_key()?.0.did());
        let home = self.lock_for_editing()?;
        let saved = self.read_membership()?;
        let choice = Choice {
            openness: Openness::Required,
            ..self.choice(settings)
        };
        at_start(saved.clone(), choice, node)?;
        if let Some(saved) = saved {
            home.end_team(&saved)?;
        }
        self.set_config("open", "true")?;
        Ok(())
    }

    /// Ends the overlay of a founder that has admitted nobody, with its invitations and settings.
    pub(super) fn end_team(&self, saved: &Membership) -> Result<(), NodeError> {
        refuse_restored_founder(self, Some(saved))?;
        self.drop_team_settings()?;
        write_value(&self.config_path(), Some("overlay"), "owner", None)?;
        Ok(self.save_file(&self.membership_path(), None)?)
    }

    /// Saves an invitation, which the node redeems when it next dials the owner. The node must be
    /// stopped; a running one has [`Node::join_ticket`](crate::Node::join_ticket).
    ///
    /// # Errors
    /// The home is in use or cannot be written, or the node cannot use the invitation.
    pub fn accept_invitation(
        &self,
        invitation: &Invitation,
        settings: &Settings,
    ) -> Result<(), NodeError> {
        self.accept_invitation_at(invitation, settings, Clock::wall_ms())
    }

    /// As [`accept_invitation`](Self::accept_invitation), at this Unix time. With zero, only the
    /// issuer's clock decides whether the invitation has expired.
    #[doc(hidden)]
    pub fn accept_invitation_at(
        &self,
        invitation: &Invitation,
        settings: &Settings,
        now_ms: u64,
    ) -> Result<(), NodeError> {
        let node = (settings.config.network, self.account_key()?.0.did());
        let home = self.lock_for_editing()?;
        let current = self.membership(settings)?;
        let mut next = Membership::invited(current.as_ref(), node, invitation, now_ms)?;
        name_inviter(&mut next, invitation);
        refuse_restored_founder(self, current.as_ref())?;
        // A founder that has lost its file may have members that it does not know of.
        if settings.config.overlay_owner == Some(node.1) && !self.membership_path().exists() {
            return Err(MembershipError::AlreadyJoined(node.1).into());
        }
        save_guests(&home)?;
        MembershipFile::of(&home).save(&next)?;
        if invitation.is_for_server() && !next.is_admitted() {
            self.save_server_settings(invitation.ticket())?;
        }
        Ok(())
    }

    /// Takes a member's home out of its overlay, which leaves it closed, and returns the former owner. The node
    /// must be stopped. The owner can leave once it is the only member, which ends its invitations.
    ///
    /// The files and objects that only members could use are revoked, and exposed ports are closed.
    ///
    /// # Errors
    /// The home is in use, is in no overlay, or owns an overlay that may have other members, or its reference store
    /// cannot be opened.
    pub fn leave_overlay(&self) -> Result<Did, NodeError> {
        let own = self.account_key()?.0.did();
        let home = self.lock_for_editing()?;
        let owner = match (self.read_membership(), self.configured_owner()?) {
            (Ok(Some(saved)), _) => saved.owner(),
            (_, Some(configured)) => configured,
            (Ok(None), None) => return Err(MembershipError::NotPrivate.into()),
            (Err(error), None) => return Err(error.into()),
        };
        if owner == own {
            self.give_up_ownership()?;
        }
        // A closed node serves every holder of a ticket. This comes first, so that an interrupted leave opens nothing.
        if !matches!(self.read_membership(), Ok(Some(saved)) if saved.is_alone()) {
            revoke_references(&home, own)?;
        }
        // Their names, tags and administrators would mean those of the next team.
        save_locally(&self.exposures_path(), None)?;
        if owner == own {
            self.drop_team_settings()?;
        }
        self.end_founding()?;
        write_value(&self.config_path(), None, "open", Some(false.into()))?;
        save_guests(&home)?;
        if owner != own {
            release_owner_name(&home, owner)?;
        }
        save_locally(&self.confined_path(), None)?;
        home.save_file(&self.membership_path(), None)?;
        write_value(&self.config_path(), Some("overlay"), "owner", None)?;
        Ok(owner)
    }

    /// Checks that the owner is alone, and keeps its record of removals.
    fn give_up_ownership(&self) -> Result<(), NodeError> {
        // An owner that has lost the file, or was restored, may have members that it does not know of.
        let mut saved = self.read_membership()?.ok_or(MembershipError::IsOwner)?;
        let is_other_member = |account| account != saved.account() && saved.check(account).is_ok();
        let has_members = saved
            .roster()
            .entries()
            .any(|(account, _)| is_other_member(account));
        if has_members || self.restore_review().is_some() {
            return Err(MembershipError::IsOwner.into());
        }
        // An overlay is identified by its founder. If this account founds one again, the passes of the members
        // that it has removed are therefore valid there, and only this roster keeps them out.
        if saved.overlay().owner == saved.account() && saved.roster().entries().next().is_some() {
            saved.close_invitations();
            save_locally(&self.founded_path(), Some(&saved.to_bytes()))?;
        }
        Ok(())
    }

    /// Marks the home of a founder that has had members and has lost the file. It would otherwise start as one that has
    /// admitted nobody, and serve every holder of a ticket. Call it before a new file is saved.
    fn mark_if_members_are_lost(&self) -> Result<(), HomeError> {
        if self.membership_path().exists() || !has_shared_members(self) || self.is_marked() {
            return Ok(());
        }
        if self.configured_owner()? == Some(self.account_key()?.0.did()) {
            self.mark_lost_membership()?;
        }
        Ok(())
    }

    fn founded_path(&self) -> PathBuf {
        self.dir().join("membership.founded")
    }

    /// Generates a recovery key, and durably writes it to a new file that only its owner can read.
    ///
    /// # Errors
    /// The file exists or cannot be written.
    pub fn create_recovery_key(path: &Path) -> Result<RecoveryKey, NodeError> {
        let key = new_recovery_key()?;
        files::create(path, Zeroizing::new(format!("{key}\n")).as_bytes())?;
        Ok(key)
    }

    /// Revokes or closes the invitations of a restored home, which may have been used since the backup.
    pub(super) fn revoke_invitations(&self) -> Result<(), HomeError> {
        // An unreadable file stops the node from starting, so it admits nobody either.
        let Ok(Some(mut membership)) = self.read_membership() else {
            return Ok(());
        };
        save_guests(self)?;
        membership.close_invitations();
        self.write_membership(&membership)
    }

    fn write_membership(&self, membership: &Membership) -> Result<(), HomeError> {
        self.save_file(&self.membership_path(), Some(&membership.to_bytes()))
    }

    fn confined_path(&self) -> PathBuf {
        self.dir().join("confined")
    }

    /// The membership holds the same fact, so a failure is only logged.
    fn mark_if_confined(&self, membership: &Membership) {
        if membership.is_confined()
            && !self.confined_path().exists()
            && let Err(error) = save_locally(&self.confined_path(), Some(&[]))
        {
            tracing::warn!(%error, "cannot mark the home as confined");
        }
    }

    fn configured_owner(&self) -> Result<Option<Did>, HomeError> {
        Ok(self.settings(&Sources::default())?.config.overlay_owner)
    }

    fn configure_owner(&self, owner: Did) -> Result<(), HomeError> {
        self.check_held()?;
        if self.configured_owner()? != Some(owner) {
            let value = Some(owner.to_string().into());
            write_value(&self.config_path(), Some("overlay"), "owner", value)?;
        }
        if self.config()?.open {
            write_value(&self.config_path(), None, "open", Some(false.into()))?;
        }
        self.end_founding()
    }

    /// Prepares the first save of a membership in the overlay of `owner`.
    fn enter_overlay(&self, owner: Did) -> Result<(), HomeError> {
        if let Ok(Some(former)) = self.read_membership()
            && former.is_alone()
            && former.account() != owner
        {
            self.drop_team_settings()?;
        }
        self.configure_owner(owner)
    }
}

fn revoke_references(home: &EditableHome, own: Did) -> Result<(), NodeError> {
    let Some(mut store) = (home.open_references)()? else {
        return Ok(());
    };
    let now = Now {
        wall_ms: Clock::wall_ms(),
        steady_ms: 0,
    };
    let changes = References::revoke_all(own, &store.rows()?, now)?;
    if !changes.is_empty() {
        store.commit(changes)?;
    }
    Ok(())
}

/// The [`MembershipStore`] of a home.
pub(super) struct MembershipFile {
    home: Home,
    /// The owner that `config.toml` is known to name.
    configured: Option<Did>,
}

impl MembershipFile {
    pub(super) fn of(home: &Home) -> Self {
        Self {
            home: home.clone(),
            configured: None,
        }
    }
}

impl MembershipStore for MembershipFile {
    fn load(&mut self) -> Result<Option<Membership>, MembershipError> {
        self.home
            .mark_if_members_are_lost()
            .map_err(|error| MembershipError::NotSaved(error.to_string()))?;
        let saved = self.home.read_membership()?;
        let chosen = saved.as_ref().filter(|saved| !saved.is_alone());
        self.configured = chosen.map(|chosen| chosen.overlay().owner);
        if let Some(owner) = self.configured
            && matches!(self.home.configured_owner(), Ok(None))
            && let Err(error) = self.home.configure_owner(owner)
        {
            tracing::warn!(%error, "cannot set overlay.owner");
        }
        Ok(saved.inspect(|saved| self.home.mark_if_confined(saved)))
    }

    fn save(&mut self, membership: &Membership) -> Result<(), MembershipError> {
        let not_saved = |error: HomeError| MembershipError::NotSaved(error.to_string());
        let owner = membership.overlay().owner;
        if self.configured != Some(owner) && !membership.is_alone() {
            self.home.enter_overlay(owner).map_err(not_saved)?;
            self.configured = Some(owner);
        }
        self.home.write_membership(membership).map_err(not_saved)?;
        self.home.mark_if_confined(membership);
        Ok(())
    }

    fn load_founded(&self) -> Result<Option<Membership>, MembershipError> {
        HomeDir::read_membership_at(&self.home.founded_path())
    }

    fn is_confined(&self) -> bool {
        self.home.confined_path().exists()
    }
}
