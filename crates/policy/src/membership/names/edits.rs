//! The changes that the owner and the administrators make to the directory. After an error, discard the membership.
//!
//! Invariant: a newcomer chooses no name that another account has or had, or that an invitation promises.

use overlane_core::Did;
use overlane_core::identity::Signer;
use overlane_core::ordered::OrderedMap;
use overlane_core::overlay::{
    Credential, Enrolment, Invitation, InvitationId, NameEntry, TAGS_MAX,
};

use super::{FORMER_SUFFIX, Name, is_publishable};
use crate::membership::{IssuedInvitation, Membership, MembershipError};

impl Membership {
    /// Gives a member or this node a name. A removed member loses that name.
    ///
    /// # Errors
    /// This node is no administrator, the account is no member, or the name is not available.
    pub fn rename(
        &mut self,
        account: Did,
        name: &Name,
        signer: &Signer,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        let entry = self.editable(account, now_ms)?;
        self.check_available(name, Some(account), now_ms)?;
        let at_ms = self.next_change_ms(now_ms);
        self.sign_named(entry, name, true, at_ms, signer, now_ms)
    }

    /// Gives a member tags, which must be lower-case names.
    ///
    /// # Errors
    /// This node is no administrator, the account is no member, or it would have too many tags.
    pub fn tag(
        &mut self,
        account: Did,
        tags: &[String],
        signer: &Signer,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        let entry = self.retagged(account, tags, true, now_ms)?;
        if entry.tags().count() > TAGS_MAX {
            return Err(MembershipError::TooManyTags);
        }
        self.sign_entries(vec![entry], signer, now_ms)
    }

    /// Takes tags from a member, also those that another administrator has just given.
    ///
    /// # Errors
    /// This node is no administrator, or the account is no member.
    pub fn untag(
        &mut self,
        account: Did,
        tags: &[String],
        signer: &Signer,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        let entry = self.retagged(account, tags, false, now_ms)?;
        self.sign_entries(vec![entry], signer, now_ms)
    }

    /// Sets the name for the first account that an invitation admits, and the tags for all.
    ///
    /// # Errors
    /// This node has no such invitation, the name is not available, or there are too many tags.
    pub fn label_invitation(
        &mut self,
        id: InvitationId,
        name: Option<Name>,
        tags: Vec<String>,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        if tags.len() > TAGS_MAX {
            return Err(MembershipError::TooManyTags);
        }
        self.invitations.find(id)?.name = None;
        if let Some(name) = &name {
            self.check_available(name, None, now_ms)?;
        }
        let issued = self.invitations.find(id)?;
        issued.name = name;
        issued.tags = tags;
        issued.is_private = false;
        Ok(())
    }

    /// Removes a member, and records `invitation` with its name and tags. The invitation must be confining if the
    /// member's entry is. A repeat revokes the earlier invitation.
    ///
    /// # Errors
    /// The member has no name of its own, or those of [`remove`](Self::remove) and [`invite`](Self::invite).
    pub fn replace(
        &mut self,
        account: Did,
        invitation: &Invitation,
        keeps_ticket: bool,
        signer: &Signer,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        self.require_governor()?;
        let held = self
            .names
            .held_by(account)
            .filter(|held| held.rival.is_none());
        let entry = held.and(self.names.entry(account)).cloned();
        let entry = entry.ok_or(MembershipError::Unlisted(account))?;
        let name = Name::new(&entry.name);
        if keeps_ticket {
            self.remove_keeping_invitation(account, signer, now_ms)?;
        } else {
            self.remove(account, signer, now_ms)?;
        }
        if let Some(earlier) = self.promised(&name, now_ms) {
            self.revoke(earlier)?;
        }
        self.invite(invitation, 1, now_ms)?;
        let tags = entry.tags().take(TAGS_MAX).map(str::to_owned).collect();
        self.label_invitation(invitation.id(), Some(name), tags, now_ms)
    }

    /// Publishes a name and tags that only this node had for a member. The directory keeps a name that it has, and
    /// the tags that were withdrawn there.
    ///
    /// # Errors
    /// Those of [`rename`](Self::rename) and [`tag`](Self::tag).
    pub fn import(
        &mut self,
        account: Did,
        name: &Name,
        tags: &[String],
        signer: &Signer,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        let mut entry = self.editable(account, now_ms)?;
        let at_ms = self.next_change_ms(now_ms);
        for tag in tags {
            if !entry.has_marked(tag) {
                entry.set_tag(tag, true, at_ms);
            }
        }
        if entry.tags().count() > TAGS_MAX {
            return Err(MembershipError::TooManyTags);
        }
        let mut invitations = self.invitations().iter();
        let issued = invitations.rfind(|issued| issued.admitted.contains(&account));
        let mut enrolment = issued.map_or(entry.enrolment, |issued| self.enrolment(issued, &entry));
        enrolment.at_ms = entry.enrolment.at_ms.saturating_add(1);
        enrolment.is_confined |= entry.enrolment.is_confined;
        enrolment.inviter.get_or_insert(self.account);
        entry.enrolment = enrolment;
        if !entry.name.is_empty() {
            return self.sign_entries(vec![entry], signer, now_ms);
        }
        self.check_available(name, Some(account), now_ms)?;
        self.sign_named(entry, name, true, at_ms, signer, now_ms)
    }

    /// Signs what the directory lacks and needs nobody's order: members' public `keys`, the confinement of this node's
    /// guests, the owner's `own_name`, and the pages for confined members. It changes nothing on an ordinary member.
    ///
    /// # Errors
    /// This node cannot sign.
    pub fn maintain_directory(
        &mut self,
        own_name: Option<&Name>,
        keys: &OrderedMap<Did, Vec<u8>>,
        signer: &Signer,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        if self.require_governor().is_err() {
            return Ok(());
        }
        let mut entries = Vec::new();
        for (&account, key) in keys
            .iter()
            .filter(|(account, _)| self.check(**account).is_ok())
        {
            let mut entry = self.entry_of(account, now_ms);
            if entry.key.is_empty() {
                entry.key.clone_from(key);
                entries.push(entry);
            }
        }
        // Releases before the directory recorded a confinement only in the invitation.
        for issued in self
            .invitations()
            .iter()
            .filter(|issued| issued.is_confining)
        {
            for &account in &issued.admitted {
                let listed = self.names.entry(account);
                if listed.is_none_or(|entry| entry.enrolment.at_ms == 0)
                    && self.check(account).is_ok()
                {
                    let mut entry = self.entry_of(account, now_ms);
                    entry.enrolment = self.enrolment(issued, &entry);
                    entries.push(entry);
                }
            }
        }
        self.sign_entries(entries, signer, now_ms)?;
        if !self.is_owner() {
            return Ok(());
        }
        if let Some(name) = own_name.filter(|name| self.takes_own_name(name, now_ms)) {
            // The earliest date lets a rename win that an owner without its membership file has forgotten.
            let entry = self.entry_of(self.account, now_ms);
            self.sign_named(entry, name, true, 0, signer, now_ms)?;
        }
        self.sign_entries(self.misplaced_entries(now_ms), signer, now_ms)
    }

    /// Checks that no member but `account` has this name or a look-alike, and that no invitation promises it.
    ///
    /// # Errors
    /// The name is in use, promised, or cannot be published.
    pub fn check_available(
        &self,
        name: &Name,
        account: Option<Did>,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        let text = name.text.clone();
        if !is_publishable(&text) {
            return Err(MembershipError::Unpublishable(text));
        }
        let mut others = self
            .namesakes(name)
            .filter(|entry| Some(entry.account) != account);
        if let Some(entry) = others.find(|entry| self.check(entry.account).is_ok()) {
            let used = entry.name.clone();
            return Err(MembershipError::NameInUse { name: text, used });
        }
        match self.promised(name, now_ms) {
            Some(id) => Err(MembershipError::NamePromised { name: text, id }),
            None => Ok(()),
        }
    }

    /// Lists an account that `issued` has just admitted. `issued` is as it was before that.
    pub(in crate::membership) fn enrol(
        &mut self,
        account: Did,
        offer: &Credential,
        issued: &IssuedInvitation,
        chosen: Option<&Name>,
        signer: &Signer,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        // With the ticket's date, a later change wins even if a restored issuer admits the account again.
        let at_ms = issued.issued_ms;
        let mut entry = self.entry_of(account, now_ms);
        entry.enrolment = self.enrolment(issued, &entry);
        // After a forwarded claim, this node may never have a link from which to learn the key.
        if let Some(key) = offer.key.as_ref().filter(|key| key.did() == account) {
            entry.key = key.to_protobuf().to_vec();
        }
        for tag in Vec::from_iter(entry.tags().map(str::to_owned)) {
            entry.set_tag(&tag, false, at_ms);
        }
        for tag in &issued.tags {
            entry.set_tag(tag, true, at_ms);
        }
        let is_available = |name: &&Name| self.check_available(name, Some(account), now_ms).is_ok();
        let is_unused = |name: &&Name| {
            let mut pins = self.names.pins.values();
            let others = self
                .names
                .entries()
                .filter(|other| other.account != account);
            let mut former = others.flat_map(NameEntry::former_shapes);
            if name.text.ends_with(FORMER_SUFFIX) || former.any(|&shape| name.has_shape(shape)) {
                return false;
            }
            self.namesakes(name).all(|other| other.account == account)
                && !pins.any(|pin| pin.account != account && name.resembles(&pin.name, pin.shape))
        };
        let promised = if issued.admitted.is_empty() {
            issued.name.as_ref()
        } else {
            None
        };
        // A newcomer that another administrator has admitted meanwhile cannot keep a promised name.
        let is_kept = |name: &&Name| {
            let mut others = self
                .namesakes(name)
                .filter(|other| other.account != account);
            !others.any(|other| other.is_ordered && self.check(other.account).is_ok())
        };
        if let Some(name) = promised.filter(is_kept) {
            return self.sign_named(entry, name, true, at_ms, signer, now_ms);
        }
        // Another administrator may have given the promised name away.
        let stem = promised.map(|name| &name.text).or(issued.tags.first());
        let generated = stem.map(|stem| Name::generated(stem, account));
        let mut names = chosen.into_iter().chain(&generated);
        match names.find(|name| is_available(name) && is_unused(name)) {
            Some(name) if entry.name.is_empty() && !issued.is_private => {
                self.sign_named(entry, name, false, at_ms, signer, now_ms)
            }
            _ => self.sign_entries(vec![entry], signer, now_ms),
        }
    }

    /// Follows a member that shows a ticket. One that has kept its pass can only gain a confinement, and one that has
    /// left and joins again has that of the new ticket.
    pub(in crate::membership) fn enrol_again(
        &mut self,
        account: Did,
        issued: &IssuedInvitation,
        has_pass: bool,
        signer: &Signer,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        let mut entry = self.entry_of(account, now_ms);
        let is_released = !has_pass && issued.check(now_ms).is_ok();
        if entry.enrolment.is_confined == issued.is_confining
            || !(issued.is_confining || is_released)
        {
            return Ok(());
        }
        entry.enrolment.is_confined = issued.is_confining;
        entry.enrolment.at_ms = entry.enrolment.at_ms.saturating_add(1);
        self.sign_entries(vec![entry], signer, now_ms)
    }

    /// Tells the issuer of the shared ticket that admitted a removed account to close it, if it gives tags.
    pub(in crate::membership) fn order_ticket_closed(
        &mut self,
        account: Did,
        signer: &Signer,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        let mut entry = self.entry_of(account, now_ms);
        let removed_ms = self.standing(account).since_ms;
        let closed_ms = removed_ms.max(entry.enrolment.at_ms.saturating_add(1));
        if entry.enrolment.ticket.is_none() || entry.closed_ms >= closed_ms {
            return Ok(());
        }
        entry.closed_ms = closed_ms;
        self.sign_entries(vec![entry], signer, now_ms)
    }

    /// An owner without a name takes its configured one, and so does the successor of the owner that had it.
    fn takes_own_name(&self, name: &Name, now_ms: u64) -> bool {
        let own = self.names.entry(self.account);
        let is_inherited = |entry: &NameEntry| {
            let is_former =
                entry.account != self.account && self.authority.has_governed(entry.account);
            is_former
                && self.authority.recovered_ms() == Some(self.standing(entry.account).since_ms)
        };
        (own.is_none_or(|own| own.name.is_empty()) || self.namesakes(name).any(is_inherited))
            && self
                .check_available(name, Some(self.account), now_ms)
                .is_ok()
    }

    fn editable(&self, account: Did, now_ms: u64) -> Result<NameEntry, MembershipError> {
        self.require_governor()?;
        let checked = self.check(account);
        checked.map_err(|_| MembershipError::UnknownMember(account))?;
        Ok(self.entry_of(account, now_ms))
    }

    fn retagged(
        &self,
        account: Did,
        tags: &[String],
        is_set: bool,
        now_ms: u64,
    ) -> Result<NameEntry, MembershipError> {
        let mut entry = self.editable(account, now_ms)?;
        for tag in tags {
            entry.set_tag(tag, is_set, self.next_change_ms(now_ms));
        }
        Ok(entry)
    }

    fn enrolment(&self, issued: &IssuedInvitation, entry: &NameEntry) -> Enrolment {
        let known_ms = entry.enrolment.at_ms.max(entry.closed_ms);
        Enrolment {
            at_ms: issued.issued_ms.max(known_ms.saturating_add(1)),
            is_confined: issued.is_confining,
            inviter: issued.is_labelled().then_some(self.account),
            ticket: issued.is_shared.then(|| issued.id()),
        }
    }

    /// The entries with this name or a look-alike, including those of removed members.
    fn namesakes(&self, name: &Name) -> impl Iterator<Item = &NameEntry> {
        let entries = self.names.entries();
        entries.filter(|entry| name.resembles(&entry.name, entry.shape))
    }

    /// This node's open invitation that promises this name or a look-alike.
    fn promised(&self, name: &Name, now_ms: u64) -> Option<InvitationId> {
        let promises = |issued: &&IssuedInvitation| {
            let promised = issued.name.as_ref();
            promised.is_some_and(|promised| name.resembles(&promised.text, promised.shape))
                && issued.admitted.is_empty()
                && issued.check(now_ms).is_ok()
        };
        self.invitations()
            .iter()
            .find(promises)
            .map(IssuedInvitation::id)
    }

    /// Signs `entry` with an available name, dated `at_ms` or else just after its last one.
    fn sign_named(
        &mut self,
        mut entry: NameEntry,
        name: &Name,
        is_ordered: bool,
        at_ms: u64,
        signer: &Signer,
        now_ms: u64,
    ) -> Result<(), MembershipError> {
        let account = entry.account;
        entry.retire_name();
        entry.name.clone_from(&name.text);
        entry.shape = name.shape;
        entry.is_ordered = is_ordered;
        entry.changed_ms = at_ms.max(entry.changed_ms.saturating_add(1));
        entry.since_ms = self.next_change_ms(now_ms);
        let mut entries = vec![entry];
        // A readmission must not take the name back.
        for former in self
            .namesakes(name)
            .filter(|former| former.account != account)
        {
            let mut withdrawn = former.clone();
            withdrawn.retire_name();
            withdrawn.changed_ms = former.changed_ms.saturating_add(1);
            entries.push(withdrawn);
        }
        self.sign_entries(entries, signer, now_ms)?;
        // A node needs no consent for a move that it has ordered.
        if is_ordered {
            self.accept_name(account);
        }
        Ok(())
    }
}
