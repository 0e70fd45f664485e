//! Groups whose members are the holders of a tag.

use std::collections::BTreeMap;
use std::sync::{Arc, RwLock};

use overlane_core::group::{GroupId, SignedTagRule, TagRule};
use overlane_core::identity::Life;
use overlane_core::seal::SealingKey;
use overlane_core::wire::cbor::to_vec;
use overlane_core::{Coded, Did};
use overlane_peer::groups::{
    Ask, FetchFrom, GroupKind, GroupOptions, GroupView, Overlay, Reply, TagGroup, WireMessage,
};

use super::fixture::{Net, sealing_key};

const OWNER: usize = 0;
const SERVER: usize = 1;
const SHOP: usize = 2;
const OTHER_SHOP: usize = 3;
const OFFICE: usize = 4;

/// One node's copy of the directory.
#[derive(Debug, Clone, Default)]
struct Directory {
    administrators: Vec<Did>,
    tags: BTreeMap<Did, Vec<String>>,
    keys: BTreeMap<Did, SealingKey>,
}

#[derive(Debug, Default)]
struct Shared(RwLock<Directory>);

impl Shared {
    fn read(&self) -> Directory {
        self.0.read().unwrap().clone()
    }
}

impl Overlay for Shared {
    fn has(&self, _: Did) -> bool {
        true
    }

    fn administrators(&self) -> Vec<Did> {
        self.read().administrators
    }

    fn tags(&self, account: Did) -> Option<Vec<String>> {
        self.read().tags.remove(&account)
    }

    fn stored_tag(&self, text: &str) -> Option<String> {
        Some(text.to_lowercase())
    }

    fn tagged(&self, tag: &str) -> Vec<Did> {
        let accounts = self.read().tags.into_keys();
        accounts.filter(|did| self.has_tag(*did, tag)).collect()
    }

    fn sealing_key(&self, account: Did) -> Option<SealingKey> {
        self.read().keys.remove(&account)
    }

    fn is_suspended(&self) -> bool {
        false
    }
}

/// An owner and an office that govern, a server, and two shops. Every pair is linked.
struct Team {
    net: Net,
    latest: Directory,
    copies: Vec<Arc<Shared>>,
}

impl Team {
    fn new(seed: u64) -> Self {
        let net = Net::linked(5, seed);
        let did = |node: usize| net.nodes[node].did;
        let latest = Directory {
            administrators: vec![did(OWNER), did(OFFICE)],
            tags: (0..5).map(|node| (did(node), Vec::new())).collect(),
            keys: (0..5)
                .map(|node| (did(node), sealing_key(node).unwrap()))
                .collect(),
        };
        let copies = (0..5).map(|_| Arc::default()).collect();
        let mut team = Self {
            net,
            latest,
            copies,
        };
        team.tag(SHOP, &["shop"]);
        team
    }

    fn did(&self, node: usize) -> Did {
        self.net.nodes[node].did
    }

    /// Gives a node a directory, which it keeps until the next call.
    fn give(&mut self, node: usize, directory: Directory) {
        *self.copies[node].0.write().unwrap() = directory;
        let overlay = self.copies[node].clone();
        let servers = vec![self.did(SERVER)];
        let now = self.net.now();
        let groups = self.net.groups(node);
        groups.set_overlay(overlay);
        groups.handle_servers(servers);
        groups.handle_team_change(now);
    }

    /// Every running node gets the latest directory, and the team comes to rest.
    fn spread(&mut self) {
        for node in 0..5 {
            if self.net.nodes[node].groups.machine.is_some() {
                self.give(node, self.latest.clone());
            }
        }
        self.net.run_for(5_000);
    }

    fn tag(&mut self, node: usize, tags: &[&str]) {
        let tags = tags.iter().map(ToString::to_string).collect();
        self.latest.tags.insert(self.did(node), tags);
        self.spread();
    }

    fn start(&mut self, node: usize) {
        self.net.start(node);
        self.spread();
    }

    fn try_create(&mut self, node: usize, history: bool) -> Result<GroupId, &'static str> {
        self.create_with(node, GroupOptions::default().history(history))
    }

    fn create_with(&mut self, node: usize, options: GroupOptions) -> Result<GroupId, &'static str> {
        let ask = Ask::CreateWith {
            name: "prices".to_owned(),
            options: options.for_tag("Shop"),
        };
        let reply = self.net.asked(node, ask);
        let Reply::Group(view) = reply.map_err(|error| error.code())? else {
            panic!("it is no group")
        };
        self.net.run_for(5_000);
        Ok(view.group)
    }

    fn create(&mut self, history: bool) -> GroupId {
        self.try_create(OWNER, history).unwrap()
    }

    fn post(&mut self, node: usize, group: GroupId, body: &str) {
        self.net.post(node, group, &[body]);
        self.net.run_for(5_000);
    }

    fn readable(&mut self, node: usize, group: GroupId) -> Vec<String> {
        let posts = self.net.read(node, group, false);
        let texts = posts.iter().filter_map(|post| post.text());
        texts.map(str::to_owned).collect()
    }

    fn view(&mut self, node: usize, group: GroupId) -> Option<GroupView> {
        self.net.groups(node).view_of(group).ok()
    }

    fn status(&mut self, node: usize) -> TagGroup {
        self.net.groups(node).tag_groups().pop().unwrap()
    }

    fn refusal(&mut self, node: usize, ask: Ask) -> &'static str {
        self.net.asked(node, ask).unwrap_err().code()
    }
}

#[test]
fn law_a_tag_brings_its_group_and_takes_it_away() {
    for seed in 0..4 {
        let mut team = Team::new(seed);
        let group = team.create(false);
        team.post(OWNER, group, "first");
        assert_eq!(team.readable(SHOP, group), ["first"]);
        let server = team.view(SERVER, group).unwrap();
        assert!(server.host && !server.member && server.posts == 1);
        assert_eq!(team.view(OTHER_SHOP, group), None);
        assert_eq!(team.view(OFFICE, group), None);

        team.tag(OTHER_SHOP, &["north", "shop"]);
        team.tag(SHOP, &["north"]);
        team.post(OWNER, group, "second");
        assert_eq!(team.readable(OTHER_SHOP, group), ["second"]);
        assert_eq!(team.readable(SHOP, group), ["first"]);
        assert!(team.view(SHOP, group).unwrap().removed);

        team.tag(SHOP, &["shop"]);
        team.post(OWNER, group, "third");
        assert_eq!(team.readable(SHOP, group), ["first", "third"]);
    }
}

#[test]
fn law_a_member_that_was_offline_gets_its_group_from_a_host() {
    let mut team = Team::new(1);
    let group = team.create(true);
    team.post(OWNER, group, "first");
    team.net.crash(OTHER_SHOP);
    team.tag(OTHER_SHOP, &["shop"]);
    team.net.crash(OWNER);
    team.net.crash(SERVER);
    team.start(SERVER);
    team.start(OTHER_SHOP);
    // The owner is tried first, and may take until its timeout.
    team.net.run_for(15_000);
    assert_eq!(team.readable(OTHER_SHOP, group), ["first"]);
}

#[test]
fn law_changes_that_wait_for_the_owner_are_reported() {
    let mut team = Team::new(2);
    let group = team.create(false);
    team.net.crash(OWNER);
    team.tag(OTHER_SHOP, &["shop"]);
    team.tag(SHOP, &[]);
    for node in [OFFICE, SERVER] {
        let status = team.status(node);
        assert_eq!(status.joining, [team.did(OTHER_SHOP)]);
        assert_eq!(status.leaving, [team.did(SHOP)]);
    }
    assert_eq!(team.status(OTHER_SHOP).joining, [team.did(OTHER_SHOP)]);

    team.start(OWNER);
    for node in [OWNER, OFFICE, SERVER, OTHER_SHOP] {
        let status = team.status(node);
        assert!(status.joining.is_empty() && status.leaving.is_empty());
    }
    assert!(team.view(OTHER_SHOP, group).unwrap().member);
}

#[test]
fn law_only_the_tag_decides_and_only_an_administrator_may_use_one() {
    let mut team = Team::new(3);
    assert_eq!(team.try_create(SHOP, false), Err("group/not_administrator"));
    let group = team.create(false);
    let account = team.did(SHOP);
    let remove = Ask::Remove { group, account };
    assert_eq!(team.refusal(OWNER, remove), "group/by_tag");
    assert_eq!(team.refusal(SHOP, Ask::Leave { group }), "group/by_tag");
    let invite = Ask::Invite {
        group,
        account: team.did(OTHER_SHOP),
        member: sealing_key(OTHER_SHOP),
        hosts: false,
        earlier_posts: false,
    };
    assert_eq!(team.refusal(OWNER, invite), "group/by_tag");

    // A dismissed owner gets no further members, until another administrator creates the group again.
    team.post(OWNER, group, "old");
    team.latest.administrators.remove(0);
    team.tag(OTHER_SHOP, &["shop"]);
    assert_eq!(team.view(OTHER_SHOP, group), None);
    for node in [OWNER, OFFICE, SHOP] {
        assert_eq!(team.status(node).error.unwrap().code(), "group/owner_gone");
    }
    let successor = team.try_create(OFFICE, false).unwrap();
    for node in [SERVER, SHOP, OTHER_SHOP] {
        assert_eq!(team.net.groups(node).find("prices"), Some(successor));
    }
    assert_eq!(team.net.groups(SHOP).find("prices-old"), Some(group));
    assert_eq!(team.readable(SHOP, group), ["old"]);
    assert_eq!(team.status(OFFICE).error, None);
}

#[test]
fn law_a_server_cannot_make_a_member_join() {
    let mut team = Team::new(4);
    let signer = team.net.nodes[SERVER].groups.signer.clone().unwrap();
    let rule = TagRule {
        name: "prices".to_owned(),
        tag: "shop".to_owned(),
        revision: 1,
        members: vec![team.did(SERVER), team.did(SHOP)],
        hosts: vec![team.did(SERVER)],
        ..TagRule::default()
    };
    let life = Life {
        issued_ms: signer.delegation().life().issued_ms,
        ttl_ms: 0,
    };
    let own = to_vec(&SignedTagRule::sign(rule.clone(), &signer, life).unwrap());
    let owner = team.net.nodes[OWNER].groups.signer.clone().unwrap();
    let mut renamed = to_vec(&SignedTagRule::sign(rule, &owner, life).unwrap());
    let at = renamed.windows(6).position(|bytes| bytes == b"prices");
    renamed[at.unwrap()] = b'q';
    for forged in [own, renamed] {
        let from = team.did(SERVER);
        let now = team.net.now();
        let body = to_vec(&WireMessage::Rule(&forged));
        let groups = team.net.groups(SHOP);
        groups.handle_message(from, &body, now);
        groups.flush(now);
        while groups.poll_effect().is_some() {}
        assert_eq!(groups.numbers().groups, 0);
        assert_eq!(groups.tag_groups(), []);
    }
}

#[test]
fn law_an_automatic_join_takes_no_name_and_spares_a_metered_line() {
    let mut team = Team::new(5);
    team.net.reopen_with(SHOP, |next| next.is_metered = true);
    team.spread();
    let create = Ask::Create {
        name: "Prices".to_owned(),
        hosts: Vec::new(),
    };
    team.net.asked(SHOP, create).unwrap();
    let own = team.net.groups(SHOP).find("prices").unwrap();
    let group = team.create(true);
    team.post(OWNER, group, "old");
    assert_eq!(team.net.groups(SHOP).find("prices"), Some(own));
    assert_eq!(team.status(SHOP).error.unwrap().code(), "group/name_taken");

    team.net.run_for(600_000);
    team.net.asked(SHOP, Ask::Leave { group: own }).unwrap();
    team.net.run_for(5_000);
    team.post(OWNER, group, "new");
    let now = team.net.now();
    let status = team.net.groups(SHOP).status_of(group, now).unwrap();
    assert_eq!(status.fetch, FetchFrom::Now);
    assert_eq!(team.readable(SHOP, group), ["new"]);
}

#[test]
fn law_a_restored_owner_does_not_readmit_by_its_old_directory() {
    let mut team = Team::new(6);
    let group = team.create(true);
    let backup = team.net.copied(OWNER);
    let old = team.latest.clone();
    team.tag(SHOP, &[]);
    team.post(OWNER, group, "secret");

    team.net.notice_restore(OWNER);
    team.net.put_back(OWNER, backup);
    team.give(OWNER, old);
    team.net.run_for(130_000);
    let members = team.view(OWNER, group).unwrap().members;
    assert_eq!(members, [team.did(OWNER)]);
    assert!(team.readable(SHOP, group).is_empty());
}

#[test]
fn law_an_owner_without_its_directory_or_store_keeps_the_members() {
    let mut team = Team::new(7);
    let empty = team.net.copied(OWNER);
    let group = team.create(true);
    team.give(OWNER, Directory::default());
    team.net.run_for(5_000);
    assert!(team.view(SHOP, group).unwrap().member);

    team.net.put_back(OWNER, empty);
    team.spread();
    team.tag(OTHER_SHOP, &["shop"]);
    team.post(OWNER, group, "again");
    assert_eq!(team.readable(SHOP, group), ["again"]);
    assert_eq!(team.readable(OTHER_SHOP, group), ["again"]);
}

#[test]
fn law_a_host_that_leaves_stays_out_and_a_deleted_group_ends_everywhere() {
    let mut team = Team::new(8);
    let group = team.create(false);
    team.net.asked(SERVER, Ask::Leave { group }).unwrap();
    team.net.run_for(130_000);
    assert_eq!(team.view(SERVER, group), None);
    assert_eq!(team.view(OWNER, group).unwrap().hosts, [team.did(OWNER)]);

    team.post(OWNER, group, "last");
    team.net.asked(OWNER, Ask::Leave { group }).unwrap();
    team.net.run_for(5_000);
    assert_eq!(team.view(OWNER, group), None);
    assert_eq!(team.net.groups(OFFICE).tag_groups(), []);
    assert!(team.view(SHOP, group).unwrap().removed);
    assert_eq!(team.readable(SHOP, group), ["last"]);

    let successor = team.create(false);
    assert_eq!(team.net.groups(SHOP).find("prices"), Some(successor));
}

#[test]
fn law_a_table_for_a_tag_has_its_writers_as_members() {
    let mut team = Team::new(9);
    let office = team.did(OFFICE);
    let options = GroupOptions::default()
        .kind(GroupKind::Table)
        .writer(office);
    let group = team.create_with(OWNER, options).unwrap();
    for node in [SHOP, OFFICE] {
        let view = team.view(node, group).unwrap();
        assert!(view.member && view.kind == GroupKind::Table);
        assert_eq!(view.writers, [office]);
    }

    let account = office;
    team.net
        .asked(OWNER, Ask::Remove { group, account })
        .unwrap();
    team.net.run_for(130_000);
    assert!(team.view(OFFICE, group).unwrap().removed);
    assert_eq!(team.status(OWNER).joining, []);
}
