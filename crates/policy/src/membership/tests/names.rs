//! The directory: merging, moves, confinement, migration, limits and gossip.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use overlane_core::overlay::{
    NAME_PAGE_ENTRIES_MAX, NameEntry, NamePage, ROSTER_ENTRIES_MAX, RecoveryKey, RosterMessage,
    SignedNames,
};
use overlane_core::wire::cbor::{from_slice, to_vec};

use super::*;

fn entry(account: Did, name: &str, changed_ms: u64) -> NameEntry {
    let mut entry = NameEntry::new(account);
    entry.name = name.to_owned();
    entry.shape = name.bytes().map(u64::from).sum();
    entry.changed_ms = changed_ms;
    entry.since_ms = NOW_MS;
    entry
}

fn texts(tags: &[&str]) -> Vec<String> {
    tags.iter().copied().map(str::to_owned).collect()
}

impl Party {
    fn name(&mut self, member: &Self, name: &str) {
        let renamed = self
            .state
            .rename(member.did(), &Name::new(name), &self.signer, NOW_MS);
        renamed.unwrap();
    }

    fn tag(&mut self, member: &Self, tag: &str) {
        self.state
            .tag(member.did(), &texts(&[tag]), &self.signer, NOW_MS)
            .unwrap();
    }

    fn untag(&mut self, member: &Self, tag: &str) {
        self.state
            .untag(member.did(), &texts(&[tag]), &self.signer, NOW_MS)
            .unwrap();
    }

    fn labelled(&mut self, ticket: Invitation, name: Option<&str>, tags: &[&str]) -> Invitation {
        self.state.invite(&ticket, 9, NOW_MS).unwrap();
        let labelled =
            self.state
                .label_invitation(ticket.id(), name.map(Name::new), texts(tags), NOW_MS);
        labelled.unwrap();
        ticket
    }

    fn ticket(&self, number: usize) -> Invitation {
        invitation(self.did(), number, NOW_MS + HOUR_MS)
    }

    /// Admits a newcomer that calls itself `chosen`.
    fn welcome(&mut self, seed: u8, ticket: &Invitation, chosen: Option<&str>) -> Self {
        let mut member = Self::invited(seed, ticket);
        let offer = member.state.credential();
        let chosen = chosen.map(Name::new);
        let answer = self.state.accept_offer(
            member.did(),
            Some(&offer),
            chosen.as_ref(),
            &self.signer,
            NOW_MS,
        );
        member
            .state
            .handle_answer(self.did(), Some(&answer.unwrap()))
            .unwrap();
        member.learn(self);
        member
    }

    fn appoint_new(&mut self, seed: u8) -> Self {
        let mut admin = self.admit(seed);
        self.state
            .appoint(admin.did(), &self.signer, NOW_MS)
            .unwrap();
        admin.learn(self);
        admin
    }

    fn replace(&mut self, member: &Self, number: usize, keeps_ticket: bool) -> Invitation {
        let ticket = self
            .ticket(number)
            .confining(self.state.confines(member.did()));
        self.state
            .replace(member.did(), &ticket, keeps_ticket, &self.signer, NOW_MS)
            .unwrap();
        ticket
    }

    /// Runs the other's gossip on a new link until it is idle. Returns the pages that it sent, and its messages.
    fn gossip_from(
        &mut self,
        other: &Self,
        is_lost: impl Fn(usize) -> bool,
    ) -> (Vec<SignedNames>, usize) {
        self.hear(other);
        let mut gossip = NameGossip::default();
        let mut pages = Vec::new();
        let mut sent = 0;
        gossip.link_up(&other.state, self.did(), 0);
        while let Some(now_ms) = gossip.due_ms()
            && let Some((_, message)) = gossip.poll(&other.state, now_ms)
        {
            sent += 1;
            match from_slice(&to_vec(&message)).unwrap() {
                _ if is_lost(sent) => {}
                RosterMessage::Names(page) => {
                    pages.push((*page).clone());
                    self.state.handle_names(*page);
                }
                RosterMessage::NameOffer(offer) => {
                    let RosterMessage::NameRequest(request) =
                        NameGossip::answer(&self.state, offer)
                    else {
                        panic!("no request");
                    };
                    gossip.handle_request(&other.state, self.did(), &request, now_ms);
                }
                other => panic!("{other:?}"),
            }
        }
        self.state = Membership::from_bytes(&self.state.to_bytes()).unwrap();
        (pages, sent)
    }

    fn learn(&mut self, other: &Self) -> usize {
        self.gossip_from(other, |_| false).1
    }

    fn finds(&self, name: &str) -> Option<Did> {
        self.state.account_named(name)
    }

    fn tags(&self, member: &Self) -> Vec<&str> {
        self.state.tags_of(member.did()).collect()
    }

    fn page(&self, founder: Did, entries: Vec<NameEntry>) -> SignedNames {
        NamePage::sign(founder, 1, entries, &self.signer)
            .unwrap()
            .into_inner()
    }
}

#[test]
fn law_concurrent_edits_and_a_restore_undo_nothing() {
    let mut owner = Party::owner(1);
    let [till, reader] = [2, 3].map(|seed| owner.admit(seed));
    owner.name(&till, "till");
    owner.tag(&till, "trial");
    let mut admin = owner.appoint_new(4);
    let mut restored = owner.clone();
    owner.untag(&till, "trial");
    owner.name(&till, "shop1");
    admin.tag(&till, "north");
    restored.tag(&till, "shop");
    for order in [
        [&owner, &admin, &restored],
        [&restored, &owner, &admin],
        [&admin, &restored, &owner],
    ] {
        let mut reader = reader.clone();
        order
            .into_iter()
            .for_each(|source| _ = reader.learn(source));
        assert_eq!(reader.tags(&till), ["north", "shop"]);
        assert_eq!(
            [reader.finds("SHOP1"), reader.finds("till")],
            [Some(till.did()), None]
        );
        assert_eq!(Vec::from_iter(reader.state.tagged("north")), [till.did()]);
    }
}

#[test]
fn law_a_forgotten_withdrawal_stays_in_force() {
    let mut owner = Party::owner(1);
    let till = owner.admit(2);
    owner.tag(&till, "trial");
    let old = owner.clone();
    owner.untag(&till, "trial");
    for number in 0..40 {
        owner.untag(&till, &format!("t{number}"));
        owner.admit(10 + number);
    }
    let mut reader = old.clone();
    reader.learn(&owner);
    owner.learn(&old);
    assert!(
        !owner
            .state
            .names()
            .entry(till.did())
            .unwrap()
            .has_marked("trial")
    );
    assert!(owner.tags(&till).is_empty() && reader.tags(&till).is_empty());
}

#[test]
fn law_an_account_whose_removal_is_forgotten_returns_without_its_tags() {
    let mut owner = Party::owner(1);
    let ticket = owner.labelled(owner.ticket(1), None, &["ops"]);
    let leaver = owner.welcome(2, &ticket, None);
    // This member's entry keeps their page alive.
    owner.welcome(3, &ticket, None);
    owner.remove(&leaver);
    let mut roster = owner.state.roster().clone();
    let later = removed(roster.latest_ms() + 1);
    for number in 0..ROSTER_ENTRIES_MAX {
        let hash = blake3::hash(&number.to_le_bytes());
        roster.set(Did(*hash.as_bytes().first_chunk().unwrap()), later);
    }
    owner.state.adopt(roster.sign(&owner.signer).unwrap());
    assert_eq!(owner.state.names().entry(leaver.did()), None);

    let ticket = owner.labelled(owner.ticket(2), None, &["guest"]);
    owner.welcome(2, &ticket, None);
    let entry = owner.state.names().entry(leaver.did()).unwrap();
    assert_eq!(Vec::from_iter(entry.tags()), ["guest"]);
}

#[test]
fn law_a_name_that_two_administrators_give_fails_until_one_renames() {
    let mut owner = Party::owner(1);
    let [one, other] = [2, 3].map(|seed| owner.admit(seed));
    let mut admin = owner.appoint_new(4);
    owner.name(&one, "bob");
    admin.name(&other, "b0b");
    owner.learn(&admin);
    assert_eq!([owner.finds("bob"), owner.finds("b0b")], [None, None]);
    owner.name(&one, "robert");
    assert_eq!(owner.finds("b0b"), Some(other.did()));
}

#[test]
fn law_members_follow_a_replacement_and_no_newcomer_takes_a_former_name() {
    let mut owner = Party::owner(1);
    let ticket = owner.labelled(owner.ticket(1).confining(true), Some("shop1"), &["shop"]);
    let old = owner.welcome(2, &ticket, None);
    let mut admin = owner.appoint_new(3);
    let mut reader = owner.admit(4);
    reader.learn(&owner);
    let lost = admin.replace(&old, 2, false);
    let ticket = admin.replace(&old, 3, false);
    assert_eq!(
        Party::invited(9, &lost).dial(&mut admin),
        Err(Denied::InvitationRevoked)
    );
    let twice = admin
        .state
        .check_available(&Name::new("Shop1"), None, NOW_MS);
    assert_eq!(twice.unwrap_err().code(), "overlay/name_promised");

    owner.learn(&admin);
    let open = owner.invite(5, 1);
    let impostor = owner.welcome(5, &open, Some("shop1"));
    assert_eq!(
        [
            owner.finds("shop1").is_some(),
            owner.state.name_of(impostor.did()).is_some()
        ],
        [false; 2]
    );

    let new = admin.welcome(6, &ticket, Some("other"));
    admin
        .state
        .readmit(old.did(), &admin.signer, NOW_MS)
        .unwrap();
    reader.learn(&admin);
    assert_eq!(reader.finds("shop1"), Some(new.did()));
    assert_eq!(
        Vec::from_iter(reader.state.names().former_holders("shop1")),
        [old.did()]
    );
    assert_eq!(reader.tags(&new), ["shop"]);
    assert!(reader.state.confines(new.did()) && new.state.is_confined());
    assert!(admin.state.is_introduced(new.did()) && new.state.is_introduced(admin.did()));
    assert!(!owner.state.is_introduced(impostor.did()) && !reader.state.is_introduced(new.did()));
}

#[test]
fn law_no_newcomer_keeps_a_promised_name_or_gets_one_that_its_issuer_never_saw() {
    let mut owner = Party::owner(1);
    let till = owner.admit(2);
    owner.name(&till, "shop1");
    owner.name(&till, "shop9");
    let mut admin = owner.appoint_new(3);
    let promise = owner.labelled(owner.ticket(1), Some("payroll"), &[]);
    let open = admin.invite(2, 9);
    for (seed, name) in [(4, "shop1"), (5, "shop9-old")] {
        let newcomer = admin.welcome(seed, &open, Some(name));
        assert_eq!(admin.state.name_of(newcomer.did()), None);
    }
    admin.welcome(6, &open, Some("payroll"));
    owner.learn(&admin);
    let invited = owner.welcome(7, &promise, None);
    admin.learn(&owner);
    assert_eq!(admin.finds("payroll"), Some(invited.did()));

    // A member that has left and joins again gets what its new ticket gives.
    let ticket = owner.labelled(owner.ticket(8), Some("shop7"), &["shop"]);
    owner.welcome(2, &ticket, None);
    assert_eq!(owner.finds("shop7"), Some(till.did()));
    assert_eq!(owner.tags(&till), ["shop"]);
}

#[test]
fn a_confined_member_cannot_take_over_and_an_offer_publishes_its_key() {
    let mut owner = Party::owner(1);
    let key = RecoveryKey::from_seed(Zeroizing::new([9; 32]));
    owner
        .state
        .set_recovery_key(key.anchor(), &owner.signer)
        .unwrap();
    let ticket = owner.labelled(owner.ticket(1).confining(true), None, &[]);
    let mut pump = Party::invited(2, &ticket);
    let mut offer = pump.state.credential();
    offer.key = Some(Box::new(pump.signer.delegation().account().clone()));
    owner.offered(pump.did(), &offer, NOW_MS).unwrap();
    assert_eq!(owner.state.names().key(pump.did()), offer.key.as_deref());
    pump.dial(&mut owner).unwrap();
    pump.learn(&owner);
    let refused = pump.state.recover(&key, &pump.signer, NOW_MS);
    assert_eq!(refused, Err(MembershipError::Confined));
}

#[test]
fn law_a_removal_by_any_administrator_closes_a_tagged_shared_ticket() {
    for (tags, keeps_ticket, is_closed) in [
        (&["shop"][..], false, true),
        (&["shop"], true, false),
        (&[], false, false),
    ] {
        let mut owner = Party::owner(1);
        let ticket = owner.labelled(owner.ticket(1), None, tags);
        owner.state.share_invitation(ticket.id()).unwrap();
        let till = owner.welcome(2, &ticket, Some("till"));
        let mut admin = owner.appoint_new(3);
        admin.replace(&till, 2, keeps_ticket);
        owner.learn(&admin);
        assert_eq!(
            Party::invited(4, &ticket).dial(&mut owner).is_err(),
            is_closed
        );
        owner
            .state
            .extend(ticket.id(), NOW_MS + HOUR_MS, None, NOW_MS)
            .unwrap();
        owner.admit(5);
        assert_eq!(Party::invited(6, &ticket).dial(&mut owner), Ok(()));
    }
}

#[test]
fn law_a_confined_member_gets_only_its_own_entry_and_the_administrators_and_returns_it() {
    let mut owner = Party::owner(1);
    let mut server = owner.admit(2);
    owner.name(&server, "hub");
    let office = owner.appoint_new(3);
    owner.name(&office, "office");
    let ticket = owner.labelled(owner.ticket(9).confining(true), None, &["sensor"]);
    owner.state.share_invitation(ticket.id()).unwrap();
    let mut restored = owner.clone();
    restored.state.close_invitations();
    let mut pump = owner.welcome(4, &ticket, Some("pump"));
    let valve = owner.welcome(5, &ticket, Some("valve"));
    owner.name(&pump, "outlet");
    server.learn(&owner);
    // The directory does not know that this one is confined.
    let mut legacy = owner.admit(6);
    legacy.state.confine();
    owner.name(&legacy, "legacy");
    owner.name(&server, "relay");
    for (device, source) in [(&mut pump, &server), (&mut legacy, &owner)] {
        let allowed = [device.did(), owner.did(), office.did()];
        let pages = device.gossip_from(source, |_| false).0;
        let mut entries = pages.iter().flat_map(|page| &page.subject().entries);
        assert!(entries.all(|entry| allowed.contains(&entry.account)));
        assert_eq!(device.finds("office"), Some(office.did()));
    }
    assert_eq!(
        [pump.finds("outlet"), pump.finds("valve")],
        [Some(pump.did()), None]
    );

    restored.learn(&pump);
    assert_eq!(restored.finds("outlet"), Some(pump.did()));
    assert_eq!(restored.tags(&pump), ["sensor"]);
    assert_eq!(restored.state.invitations()[0].admitted, [pump.did()]);
    assert!(restored.tags(&valve).is_empty() && restored.state.is_introduced(pump.did()));
}

#[test]
fn law_only_what_the_owner_knew_outlasts_a_dismissal_and_no_date_is_final() {
    let mut owner = Party::owner(1);
    let [till, mut reader] = [2, 3].map(|seed| owner.admit(seed));
    let mut admin = owner.appoint_new(4);
    admin.tag(&till, "shop");
    admin
        .state
        .handle_names(admin.page(owner.did(), vec![entry(till.did(), "stolen", u64::MAX)]));
    owner.learn(&admin);
    admin.tag(&till, "unseen");
    reader.learn(&admin);
    owner
        .state
        .dismiss(admin.did(), &owner.signer, NOW_MS)
        .unwrap();
    reader.hear(&owner);
    assert_eq!(
        reader.tags(&till),
        ["shop", "unseen"],
        "the charter alone takes no tag away"
    );
    let renamed = owner.state.rename(
        till.did(),
        &Name::new("till"),
        &owner.signer,
        NOW_MS + HOUR_MS,
    );
    renamed.unwrap();
    reader.learn(&owner);
    reader.learn(&admin);
    assert_eq!(reader.tags(&till), ["shop"]);
    assert_eq!(reader.finds("till"), Some(till.did()));
}

#[test]
fn only_an_administrators_valid_names_count() {
    let mut owner = Party::owner(1);
    let [ann, mut ben] = [2, 3].map(|seed| owner.admit(seed));
    for (signer, founder) in [(&ann, owner.did()), (&owner, ann.did())] {
        ben.state
            .handle_names(signer.page(founder, vec![entry(ann.did(), "boss", 1)]));
        assert!(ben.state.names().is_empty());
    }
    for (changed_ms, name) in (1..).zip(["self", "cafe", "a b", "a\u{1b}", "<b>"]) {
        ben.state
            .handle_names(owner.page(owner.did(), vec![entry(ann.did(), name, changed_ms)]));
        assert_eq!(ben.state.name_of(ann.did()), None, "{name}");
    }
    let refused = ben
        .state
        .tag(ann.did(), &texts(&["boss"]), &ben.signer, NOW_MS);
    assert_eq!(refused.unwrap_err().code(), "overlay/not_owner");
}

/// The membership of `party` as a release with this version of the file stored it, with one shared invitation.
fn stored(party: &Party, version: u64, ticket: &Invitation, pages: &[SignedNames]) -> Party {
    let state = &party.state;
    let mut writer = Writer::new();
    writer
        .array([9, 11, 12, 13, 15][version as usize - 1])
        .uint(version);
    writer
        .value(&NETWORK)
        .value(&state.overlay().owner)
        .value(&state.account);
    writer
        .value(&state.pass)
        .value(&state.claim)
        .value(&state.signed_roster().cloned());
    writer.array(0).array(usize::from(state.is_owner()));
    if state.is_owner() {
        writer
            .array(if version < 4 { 6 } else { 9 })
            .value(&ticket.key());
        writer
            .uint(NOW_MS)
            .uint(ticket.expires_ms())
            .uint(9)
            .array(0)
            .boolean(true);
        if version >= 4 {
            writer.boolean(false).uint(0).uint(0);
        }
    }
    if version >= 2 {
        writer.value(state.charter()).array(0);
    }
    if version >= 3 {
        writer.boolean(false);
    }
    if version >= 4 {
        // A certificate is a statement, as a pass is.
        writer.value(&state.pass);
    }
    if version >= 5 {
        writer.list(pages).array(0);
    }
    let mut bytes = writer.into_bytes();
    bytes.extend(*blake3::hash(&bytes).as_bytes());
    Party {
        signer: party.signer.clone(),
        state: Membership::from_bytes(&bytes).unwrap(),
    }
}

#[test]
fn law_an_old_ticket_publishes_no_name_until_it_is_labelled() {
    let mut owner = Party::owner(1);
    let ann = owner.admit(2);
    let ticket = owner.ticket(7);
    let page = owner.page(owner.did(), vec![entry(ann.did(), "ann", 0)]);
    for version in 1..=5 {
        let mut private = stored(&owner, version, &ticket, &[]);
        let pump = private.welcome(3, &ticket, Some("pump"));
        assert_eq!(private.state.names().iter().count(), 0, "{version}");
        let tags = texts(&["sensor"]);
        let imported = private.state.import(
            pump.did(),
            &Name::new("Pump"),
            &tags,
            &private.signer,
            NOW_MS,
        );
        imported.unwrap();
        assert_eq!(private.finds("pump"), Some(pump.did()));
        assert_eq!(private.tags(&pump), ["sensor"]);
        assert!(
            stored(&ann, version, &ticket, &[])
                .state
                .names()
                .needs_consent()
        );
    }
    let mut team = stored(&owner, 5, &ticket, &[page]);
    assert!(team.state.invitations()[0].is_private);
    team.state
        .label_invitation(ticket.id(), None, Vec::new(), NOW_MS)
        .unwrap();
    let pump = team.welcome(3, &ticket, Some("pump"));
    assert_eq!(
        [team.finds("ann"), team.finds("pump")],
        [ann.did(), pump.did()].map(Some)
    );
}

#[test]
fn law_a_member_from_an_earlier_release_follows_moves_once_it_has_agreed() {
    let mut owner = Party::owner(1);
    let key = RecoveryKey::from_seed(Zeroizing::new([9; 32]));
    owner
        .state
        .set_recovery_key(key.anchor(), &owner.signer)
        .unwrap();
    let [old, mut standby, reader] = [2, 3, 4].map(|seed| owner.admit(seed));
    let mut reader = stored(&reader, 5, &owner.ticket(7), &[]);
    let keys = OrderedMap::new();
    let hub = Name::new("hub");
    owner
        .state
        .maintain_directory(Some(&hub), &keys, &owner.signer, NOW_MS)
        .unwrap();
    owner.name(&old, "till");
    owner.name(&standby, "standby");
    reader.learn(&owner);
    let ticket = owner.replace(&old, 8, false);
    let new = owner.welcome(5, &ticket, None);
    standby.learn(&owner);
    standby
        .state
        .recover(&key, &standby.signer, NOW_MS)
        .unwrap();
    standby
        .state
        .maintain_directory(Some(&hub), &keys, &standby.signer, NOW_MS)
        .unwrap();
    reader.learn(&standby);
    assert_eq!(
        reader.finds("hub"),
        Some(standby.did()),
        "an owner's name passes to its successor"
    );
    assert_eq!(reader.finds("till"), None);
    reader.state.follow_moves();
    assert_eq!(reader.finds("till"), Some(new.did()));
    let ticket = standby.replace(&new, 9, false);
    let third = standby.welcome(6, &ticket, None);
    reader.learn(&standby);
    assert_eq!(reader.finds("till"), Some(third.did()));
}

#[test]
fn law_name_gossip_repairs_losses_and_then_falls_silent() {
    let mut owner = Party::owner(1);
    let mut ann = owner.admit(2);
    for number in 0..2 * NAME_PAGE_ENTRIES_MAX {
        let account = format!("{number:039x}1").parse().unwrap();
        owner.state.vouched.insert(account, NOW_MS);
        let name = Name::new(&format!("n{number}"));
        owner
            .state
            .rename(account, &name, &owner.signer, NOW_MS)
            .unwrap();
    }
    assert_eq!(
        ann.clone().learn(&owner),
        2 + 3,
        "two offers and three pages"
    );
    assert_eq!(
        ann.clone().gossip_from(&owner, |_| true).1,
        9,
        "a neighbour may never answer"
    );
    ann.gossip_from(&owner, |sent| sent % 3 == 1);
    assert_eq!(
        ann.state.names().entries().count(),
        2 * NAME_PAGE_ENTRIES_MAX + 1
    );
    assert_eq!(ann.learn(&owner), 1);
}

#[test]
fn rapid_changes_hold_back_the_offers_to_a_fleet_but_not_to_a_new_link() {
    let mut owner = Party::owner(1);
    let ann = owner.admit(2);
    let fleet: Vec<Did> =
        Vec::from_iter((0..1_000).map(|number| format!("{number:039x}1").parse().unwrap()));
    let mut gossip = NameGossip::default();
    let offered = |gossip: &mut NameGossip, owner: &Party, times: Range<u64>| {
        let mut offered = BTreeSet::new();
        for now_ms in times {
            while let Some((to, _)) = gossip.poll(&owner.state, now_ms) {
                offered.insert(to);
            }
        }
        offered
    };
    let start_ms = 60_000;
    for change in 0..20 {
        let now_ms = start_ms + 100 * change;
        owner.name(&ann, &format!("ann{change}"));
        gossip.handle_change(&owner.state, fleet.iter().copied(), now_ms);
        gossip.link_up(&owner.state, ann.did(), now_ms + 1);
        let offered = offered(&mut gossip, &owner, now_ms..now_ms + 100);
        if change == 0 {
            assert!(offered.len() > 300, "a single change does not wait");
        } else {
            assert_eq!(offered, BTreeSet::from([ann.did()]));
        }
        assert!(!gossip.has_updated(&owner.state, fleet[0]));
    }
    let pause = start_ms + 2_000..start_ms + 4_000;
    assert_eq!(Vec::from_iter(offered(&mut gossip, &owner, pause)), fleet);
}

#[test]
#[ignore = "slow"]
fn pins_are_bounded() {
    let mut owner = Party::owner(1);
    let [ann, ben] = [2, 3].map(|seed| owner.admit(seed));
    owner.name(&ann, "ann");
    for number in 0..NAME_PINS_MAX as u64 {
        let name = Name::new(&format!("n{number}"));
        owner
            .state
            .rename(ben.did(), &name, &owner.signer, NOW_MS + HOUR_MS + number)
            .unwrap();
    }
    let reopened = Membership::from_bytes(&owner.state.to_bytes()).unwrap();
    let remembered = ["ann", "n0", "n2"].map(|name| reopened.names().renamed(name).is_some());
    assert_eq!(remembered, [true, false, true]);
}

/// The owner and an administrator edit, replace and are restored, and anybody gossips with anybody.
#[test]
fn law_no_name_leads_to_an_account_that_no_administrator_chose() {
    const NAMES: [&str; 3] = ["shop1", "shop2", "office"];
    let mut moves = 0;
    for seed in 0..12_u64 {
        let mut random = blake3::Hasher::new()
            .update(&seed.to_le_bytes())
            .finalize_xof();
        let mut draw = |bound: usize| {
            let mut byte = [0];
            random.fill(&mut byte);
            usize::from(byte[0]) % bound
        };
        let mut owner = Party::owner(1);
        let mut chosen = BTreeMap::<String, BTreeSet<Did>>::new();
        let mut tills = Vec::new();
        for (seed, name) in (10..).zip(NAMES) {
            let till = owner.admit(seed);
            owner.name(&till, name);
            chosen
                .entry(name.to_owned())
                .or_default()
                .insert(till.did());
            tills.push(till);
        }
        let mut reader = owner.admit(3);
        let admin = owner.appoint_new(2);
        reader.learn(&owner);
        let mut nodes = [owner, admin, reader];
        let mut backups = nodes.clone();
        for step in 20..60_u8 {
            let index = draw(2);
            let name = NAMES[draw(NAMES.len())];
            let till = tills[draw(tills.len())].clone();
            let now_ms = NOW_MS + 1_000 * u64::from(step);
            let Party { state, signer } = &mut nodes[index];
            match draw(9) {
                0 if state
                    .rename(till.did(), &Name::new(name), signer, now_ms)
                    .is_ok() =>
                {
                    chosen
                        .entry(name.to_owned())
                        .or_default()
                        .insert(till.did());
                }
                1 => _ = state.tag(till.did(), &texts(&[name]), signer, now_ms),
                2 => _ = state.untag(till.did(), &texts(&[name]), signer, now_ms),
                3 if state.name_of(till.did()).is_some() => {
                    let name = state.name_of(till.did()).unwrap().to_owned();
                    let ticket = nodes[index].replace(&till, step.into(), false);
                    let new = nodes[index].welcome(step, &ticket, None);
                    chosen.entry(name).or_default().insert(new.did());
                    tills.push(new);
                }
                4 => {
                    let ticket = nodes[index].invite(step.into(), 1);
                    tills.push(nodes[index].welcome(step, &ticket, Some(name)));
                }
                5 => {
                    std::mem::swap(&mut nodes[index], &mut backups[index]);
                    nodes[index].state.close_invitations();
                }
                _ => {
                    let source = nodes[draw(3)].clone();
                    nodes[draw(3)].learn(&source);
                }
            }
            for (node, name) in nodes.iter().flat_map(|node| NAMES.map(|name| (node, name))) {
                let found = node.finds(name);
                assert!(
                    found.is_none_or(|found| chosen[name].contains(&found)),
                    "seed {seed}, step {step}"
                );
            }
        }
        // A restored administrator merges its rosters only if it hears from each node itself.
        for index in 0..27 {
            let source = nodes[index / 3 % 3].clone();
            nodes[index % 3].learn(&source);
        }
        let directory = |node: &Party| {
            let tags = Vec::from_iter(tills.iter().map(|till| node.tags(till).join(",")));
            (NAMES.map(|name| node.finds(name)), tags)
        };
        assert!(
            nodes
                .iter()
                .all(|node| directory(node) == directory(&nodes[0])),
            "seed {seed}"
        );
        moves += NAMES
            .map(|name| nodes[2].state.names().former_holders(name).count())
            .iter()
            .sum::<usize>();
    }
    assert!(moves > 10, "{moves}");
}
