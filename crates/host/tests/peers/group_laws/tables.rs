//! Tables, and groups to which only the owner posts.

use std::collections::BTreeMap;

use overlane_core::Coded;
use overlane_core::group::{GroupId, GroupKey, KeyVersion, ValidPost};
use overlane_logs::{Frame, LogId};
use overlane_peer::Now;
use overlane_peer::groups::{
    Admissions, Ask, AskId, FrameBytes, GroupKind, GroupOptions, GroupTicket, Groups, GroupsError,
    Reply, TABLE_KEY_MAX_BYTES, TABLE_VALUE_MAX_BYTES, TableChanges, TableCursor, TablePage,
    WireMessage,
};

use super::fixture::{Net, sealing_key};

type Values = BTreeMap<String, String>;

const DAY_MS: i64 = 86_400_000;

fn values(pairs: &[(&str, &str)]) -> Values {
    Values::from_iter(
        pairs
            .iter()
            .map(|&(key, value)| (key.to_owned(), value.to_owned())),
    )
}

impl Net {
    fn command(
        &mut self,
        node: usize,
        command: impl FnOnce(&mut Groups, AskId, Now),
    ) -> Result<Reply, GroupsError> {
        let id = AskId(u64::MAX / 2);
        let now = self.groups_now(node);
        command(self.groups(node), id, now);
        self.run_until(|net| net.nodes[node].groups.answers.contains_key(&id));
        self.nodes[node].groups.answers.remove(&id).unwrap()
    }

    /// Node 0 owns it, and the `members` join.
    fn found(&mut self, kind: GroupKind, members: &[usize], writers: &[usize]) -> GroupId {
        let mut options = GroupOptions::default().kind(kind);
        options.writers = Vec::from_iter(writers.iter().map(|&node| self.nodes[node].did));
        let made = self.asked(
            0,
            Ask::CreateWith {
                name: "prices".into(),
                options,
            },
        );
        let Ok(Reply::Group(view)) = made else {
            panic!("{made:?}")
        };
        for &node in members {
            let ticket = self.invite(0, view.group, node);
            assert_eq!(self.join(node, ticket).kind, kind);
        }
        self.run_for(1_000);
        view.group
    }

    fn grant(&mut self, table: GroupId, change: impl FnOnce(&mut Admissions)) -> GroupTicket {
        let mut admissions = Admissions::default();
        change(&mut admissions);
        match self.command(0, |groups, id, now| {
            groups.invite_all(id, table, &admissions, now)
        }) {
            Ok(Reply::Ticket(ticket)) => *ticket,
            other => panic!("{other:?}"),
        }
    }

    fn add_host(&mut self, table: GroupId, node: usize) {
        let host = self.nodes[node].did;
        let ticket = self.grant(table, |admissions| _ = admissions.hosts.insert(host));
        self.join(node, ticket);
        self.run_for(1_000);
    }

    fn add_writer(&mut self, table: GroupId, node: usize) -> GroupTicket {
        let account = self.nodes[node].did;
        self.grant(table, |admissions| {
            admissions
                .members
                .insert(account, sealing_key(node).unwrap());
            admissions.writers.push(account);
        })
    }

    fn expel(&mut self, group: GroupId, node: usize) {
        let account = self.nodes[node].did;
        self.asked(0, Ask::Remove { group, account }).unwrap();
    }

    fn write(
        &mut self,
        node: usize,
        table: GroupId,
        writes: &[(&str, Option<&str>)],
    ) -> Result<(), &'static str> {
        let writes = Vec::from_iter(
            writes
                .iter()
                .map(|&(key, value)| (key.to_owned(), value.map(Vec::from))),
        );
        let written = self.asked(node, Ask::Write { table, writes });
        written.map(drop).map_err(|error| error.code())
    }

    fn put(&mut self, node: usize, table: GroupId, key: &str, value: &str) {
        self.write(node, table, &[(key, Some(value))]).unwrap();
    }

    /// Gives each of these numbers a value of 100 bytes.
    fn fill(&mut self, table: GroupId, numbers: impl Iterator<Item = usize>, letter: &str) {
        let keys = Vec::from_iter(numbers.map(|number| format!("{number:06}")));
        let value = letter.repeat(100);
        for keys in keys.chunks(1_024) {
            let writes =
                Vec::from_iter(keys.iter().map(|key| (key.as_str(), Some(value.as_str()))));
            self.write(0, table, &writes).unwrap();
        }
    }

    fn page(
        &mut self,
        node: usize,
        table: GroupId,
        prefix: &str,
        after: Option<&str>,
        most: usize,
    ) -> TablePage {
        let now = self.groups_now(node);
        self.groups(node)
            .table_list(table, prefix, after, most, &|_| true, now)
            .unwrap()
    }

    fn values(&mut self, node: usize, table: GroupId) -> Values {
        let mut all = Values::new();
        let mut after = None;
        loop {
            let page = self.page(node, table, "", after.as_deref(), usize::MAX);
            assert_eq!(page.unreadable, 0);
            all.extend(
                page.entries
                    .iter()
                    .map(|entry| (entry.key.clone(), entry.text().unwrap().to_owned())),
            );
            after = page.next;
            if after.is_none() {
                return all;
            }
        }
    }

    fn is_current(&mut self, node: usize, table: GroupId) -> bool {
        self.page(node, table, "", None, 1).is_current
    }

    fn changes(
        &mut self,
        node: usize,
        table: GroupId,
        cursor: &mut TableCursor,
    ) -> (Vec<String>, Option<bool>) {
        let now = self.groups_now(node);
        let changes = self
            .groups(node)
            .table_changes(table, "a", *cursor, true, &|_| true, now);
        let TableChanges {
            entries,
            marker,
            cursor: next,
            ..
        } = changes.unwrap();
        *cursor = next.to_string().parse().unwrap();
        let lines = entries
            .iter()
            .map(|entry| format!("{}={}", entry.key, entry.text().unwrap_or("-")));
        (lines.collect(), marker)
    }

    fn isolate(&mut self, node: usize) {
        (0..self.nodes.len())
            .filter(|&other| other != node)
            .for_each(|other| self.unlink(node, other));
    }

    fn reconnect(&mut self, node: usize) {
        (0..self.nodes.len())
            .filter(|&other| other != node)
            .for_each(|other| self.link(node, other));
    }

    /// A post that a node signs without asking its groups.
    fn forge(
        &mut self,
        author: usize,
        group: GroupId,
        epoch: u64,
        key_version: Option<KeyVersion>,
    ) -> Vec<u8> {
        let key = GroupKey::new(epoch, [7; 32].into());
        let signer = self.nodes[author].groups.signer.clone().unwrap();
        let now_ms = self.now().wall_ms;
        ValidPost::write_entry(
            group,
            &key,
            &signer,
            b"forged",
            [1; 24],
            key_version,
            now_ms,
        )
        .unwrap()
        .0
    }

    /// Whether a node's rules take an envelope from another node.
    fn judge(
        &mut self,
        node: usize,
        group: GroupId,
        envelope: &[u8],
        from: usize,
    ) -> Result<(), &'static str> {
        let from = self.nodes[from].did;
        let now_ms = self.now().wall_ms;
        let rules = self.groups(node).logs().rules();
        let judged =
            overlane_logs::Rules::judge(rules, &LogId::group(group), envelope, &from, now_ms);
        judged.map(drop).map_err(|refusal| refusal.code())
    }
}

#[test]
fn a_table_keeps_the_newest_value_of_each_key() {
    let mut net = Net::linked(3, 1);
    let table = net.found(GroupKind::Table, &[1, 2], &[1]);
    net.write(
        0,
        table,
        &[
            ("a1", Some("0")),
            ("a1", Some("1")),
            ("a2", Some("2")),
            ("b", Some("3")),
        ],
    )
    .unwrap();
    net.run_for(1_000);
    net.write(1, table, &[("a3", Some("")), ("a2", None)])
        .unwrap();
    net.run_for(1_000);
    for node in 0..3 {
        assert_eq!(
            net.values(node, table),
            values(&[("a1", "1"), ("a3", ""), ("b", "3")])
        );
        assert_eq!(net.held(node, table), 4);
        assert!(net.is_current(node, table));
    }
    let first = net.page(2, table, "a", None, 1);
    let second = net.page(2, table, "a", first.next.as_deref(), 1);
    assert_eq!(first.entries[0].author, net.nodes[0].did);
    assert_eq!(second.entries[0].author, net.nodes[1].did);
    assert_eq!(second.next, None);
    let now = net.now();
    let mut get = |key| {
        net.groups(2)
            .table_get(table, key, &|_| true, now)
            .unwrap()
            .entry
    };
    assert_eq!(get("b").unwrap().text(), Some("3"));
    assert_eq!(get("a2"), None);
    assert_eq!(get("never"), None);
}

#[test]
fn bad_writes_change_nothing() {
    let mut net = Net::linked(2, 2);
    let table = net.found(GroupKind::Table, &[1], &[]);
    let key = "k".repeat(TABLE_KEY_MAX_BYTES);
    let value = "v".repeat(TABLE_VALUE_MAX_BYTES);
    let mut beside =
        |key: &str, value: &str| net.write(0, table, &[("a", Some("1")), (key, Some(value))]);
    assert_eq!(beside("", "1"), Err("table/bad_key"));
    assert_eq!(beside(&format!("{key}k"), "1"), Err("table/bad_key"));
    assert_eq!(
        beside("b", &format!("{value}v")),
        Err("table/value_too_large")
    );
    assert_eq!(
        net.write(1, table, &[("a", Some("1"))]),
        Err("table/not_a_writer")
    );
    let post = Ask::Post {
        group: table,
        bodies: vec![vec![1]],
    };
    assert_eq!(net.asked(0, post).unwrap_err().code(), "group/is_table");
    assert_eq!(net.held(0, table), 0);

    net.put(0, table, &key, &value);
    net.groups(0)
        .logs()
        .rules()
        .settings(LogId::group(table))
        .entries = Some(2);
    assert_eq!(
        net.write(0, table, &[("a", Some("1")), ("b", Some("2"))]),
        Err("table/full")
    );
    net.put(0, table, "a", "1");
    net.put(0, table, "a", "a full table still takes replacements");
    net.run_for(1_000);
    assert_eq!(net.values(1, table)[&key], value);
    assert_eq!(net.held(1, table), 2);
}

#[test]
fn offline_writes_replace_each_other_and_wait_without_limit() {
    let mut net = Net::linked(2, 3);
    let table = net.found(GroupKind::Table, &[1], &[1]);
    net.isolate(1);
    for value in ["1", "2", "3"] {
        net.write(1, table, &[("mine", Some(value)), ("both", Some(value))])
            .unwrap();
        assert_eq!(net.groups(1).view_of(table).unwrap().waiting, 2);
    }
    net.run_for(1_000);
    net.put(0, table, "both", "later");
    let page = net.page(1, table, "", None, 9);
    assert!(!page.is_current && page.entries.iter().all(|entry| entry.is_unsent));
    assert_eq!(net.groups(1).view_of(table).unwrap().waiting, 2);
    for node in 0..2 {
        net.set_clock(node, 40 * DAY_MS);
    }
    net.reconnect(1);
    net.run_for(5_000);
    for node in 0..2 {
        assert_eq!(
            net.values(node, table),
            values(&[("both", "later"), ("mine", "3")])
        );
    }
    let now = net.groups_now(1);
    let status = net.groups(1).status_of(table, now).unwrap();
    assert_eq!([status.unsent, status.refused], [0, 0]);
}

#[test]
fn a_watch_gets_values_a_marker_and_changes() {
    let mut net = Net::linked(2, 4);
    let table = net.found(GroupKind::Table, &[1], &[]);
    net.write(
        0,
        table,
        &[("a1", Some("1")), ("a2", None), ("b", Some("2"))],
    )
    .unwrap();
    net.run_for(1_000);
    let cursor = &mut TableCursor::default();
    assert_eq!(
        net.changes(1, table, cursor),
        (vec!["a1=1".into()], Some(true))
    );
    assert_eq!(net.changes(1, table, cursor), (vec![], None));
    net.isolate(1);
    assert_eq!(net.changes(1, table, cursor), (vec![], Some(false)));
    net.put(0, table, "a3", "old");
    net.put(0, table, "a3", "new");
    net.reconnect(1);
    net.run_for(2_000);
    assert_eq!(
        net.changes(1, table, cursor),
        (vec!["a3=new".into()], Some(true))
    );

    // A deletion that arrives around a restart is not lost.
    net.write(0, table, &[("a1", None)]).unwrap();
    net.run_for(1_000);
    net.reopen_with(1, |_| {});
    assert!(net.changes(1, table, cursor).0.contains(&"a1=-".to_owned()));
}

#[test]
fn a_restored_host_gets_values_and_deletions_back() {
    let mut net = Net::linked(3, 5);
    let table = net.found(GroupKind::Table, &[1], &[]);
    net.write(0, table, &[("gone", Some("1")), ("kept", Some("1"))])
        .unwrap();
    net.run_for(1_000);
    let backup = net.copied(0);
    net.write(0, table, &[("gone", None), ("kept", Some("2"))])
        .unwrap();
    net.run_for(1_000);
    net.put_back(0, backup);
    let expected = values(&[("kept", "2")]);
    net.run_until(|net| {
        assert_eq!(net.values(1, table), expected);
        net.values(0, table) == expected
    });
    let ticket = net.invite(0, table, 2);
    net.join(2, ticket);
    net.run_for(1_000);
    assert_eq!(net.values(2, table), expected);
}

#[test]
fn a_quiet_table_syncs_once_a_minute() {
    let mut net = Net::linked(2, 15);
    let table = net.found(GroupKind::Table, &[1], &[]);
    net.put(0, table, "a", "1");
    net.run_for(1_000);
    let before = net.counters(1).settled;
    net.run_for(50_000);
    assert_eq!(net.counters(1).settled, before);
}

#[test]
fn a_host_is_current_only_while_it_reaches_another() {
    let mut net = Net::linked(3, 16);
    let table = net.found(GroupKind::Table, &[1], &[]);
    net.add_host(table, 2);
    net.isolate(0);
    assert!(net.is_current(0, table), "nobody else can write");
    net.add_writer(table, 1);
    assert!(!net.is_current(0, table));
    net.reconnect(0);
    net.run_for(5_000);
    assert!(net.is_current(0, table));
}

#[test]
fn a_restored_writer_wins_with_its_next_write() {
    let mut net = Net::linked(2, 6);
    let table = net.found(GroupKind::Table, &[1], &[1]);
    let backup = net.copied(1);
    for value in ["1", "2", "3"] {
        net.put(1, table, "a", value);
        net.run_for(500);
    }
    net.isolate(1);
    net.put_back(1, backup);
    net.put(1, table, "a", "after");
    net.reconnect(1);
    net.run_for(2_000);
    assert_eq!(net.values(0, table), values(&[("a", "after")]));
}

#[test]
fn members_fail_over_to_a_host_that_cannot_read() {
    let mut net = Net::linked(4, 7);
    let table = net.found(GroupKind::Table, &[1, 2], &[1]);
    net.add_host(table, 3);
    net.write(0, table, &[("a", Some("1")), ("b", Some("1"))])
        .unwrap();
    net.run_for(5_000);
    net.crash(0);
    net.write(1, table, &[("a", None), ("c", Some("2"))])
        .unwrap();
    net.run_for(90_000);
    let expected = values(&[("b", "1"), ("c", "2")]);
    assert_eq!(net.values(2, table), expected);
    assert!(net.is_current(2, table));
    let at_host = net.page(3, table, "", None, 9);
    assert!(at_host.entries.is_empty() && at_host.unreadable == 3 && !at_host.is_current);
    net.start(0);
    net.run_for(5_000);
    assert_eq!(net.values(0, table), expected);
}

#[test]
fn a_watch_gets_the_entries_of_an_author_that_is_accepted_later() {
    let mut net = Net::linked(2, 7);
    let table = net.found(GroupKind::Table, &[1], &[]);
    net.put(0, table, "a", "1");
    net.run_for(1_000);
    let now = net.groups_now(1);
    let cursor = TableCursor::default();
    let hidden = net
        .groups(1)
        .table_changes(table, "", cursor, true, &|_| false, now);
    let mut hidden = hidden.unwrap();
    assert!(hidden.entries.is_empty() && hidden.marker == Some(false));
    let shown = net.changes(1, table, &mut hidden.cursor);
    assert_eq!(shown, (vec!["a=1".to_owned()], Some(true)));
    assert_eq!(net.changes(1, table, &mut hidden.cursor), (vec![], None));
}

#[test]
fn a_removed_writers_values_stay_and_its_later_ones_are_reverted() {
    let mut net = Net::linked(3, 8);
    let table = net.found(GroupKind::Table, &[1], &[1]);
    net.put(1, table, "a1", "early");
    net.run_for(1_000);
    net.isolate(1);
    net.expel(table, 1);
    net.write(1, table, &[("a1", Some("late")), ("a2", Some("late"))])
        .unwrap();
    let cursor = &mut TableCursor::default();
    assert_eq!(net.changes(1, table, cursor).0, ["a1=late", "a2=late"]);
    net.put(0, table, "b", "owner");

    // A newcomer reads the entries of both epochs, and the former writer returns as a reader.
    let ticket = net.invite(0, table, 2);
    net.join(2, ticket);
    net.invite(0, table, 1);
    net.reconnect(1);
    let mut seen = Vec::new();
    net.run_until(|net| {
        let now = net.now();
        if let Ok(changes) = net
            .groups(1)
            .table_changes(table, "a", *cursor, true, &|_| true, now)
        {
            *cursor = changes.cursor;
            seen.extend(
                changes
                    .entries
                    .into_iter()
                    .map(|entry| (entry.key, entry.value)),
            );
            return changes.marker == Some(true);
        }
        false
    });
    // The first current marker comes after the earlier value, which no deletion precedes.
    assert_eq!(
        seen,
        [("a1".into(), Some(b"early".into())), ("a2".into(), None)]
    );
    net.run_for(5_000);
    for node in 0..3 {
        assert_eq!(
            net.values(node, table),
            values(&[("a1", "early"), ("b", "owner")]),
            "{node}"
        );
    }
    let refused = net.groups(1).refused_posts(table).unwrap();
    let mut lines = Vec::from_iter(refused.iter().map(|post| post.text().unwrap()));
    lines.sort_unstable();
    assert_eq!(
        lines,
        [
            r#"{"key":"a1","text":"late"}"#,
            r#"{"key":"a2","text":"late"}"#
        ]
    );
    assert_eq!(
        net.write(1, table, &[("a1", None)]),
        Err("table/not_a_writer")
    );

    net.add_writer(table, 1);
    net.run_for(5_000);
    let posts = Vec::from_iter(refused.iter().map(|post| post.id));
    net.asked(
        1,
        Ask::Retry {
            group: table,
            posts,
        },
    )
    .unwrap();
    assert_eq!(net.groups(1).refused_posts(table).unwrap(), []);
    net.run_for(1_000);
    assert_eq!(net.values(2, table)["a1"], "late");
}

#[test]
fn a_restored_owner_regains_the_writers_that_it_has_lost() {
    let mut net = Net::linked(4, 9);
    let table = net.found(GroupKind::Table, &[1, 2], &[2]);
    net.add_host(table, 3);
    let backup = net.copied(0);
    net.add_writer(table, 1);
    net.expel(table, 2);
    net.run_for(5_000);
    net.put(1, table, "a", "1");
    net.run_for(5_000);
    net.notice_restore(0);
    net.put_back(0, backup);
    net.run_for(70_000);
    assert_eq!(
        net.groups(0).view_of(table).unwrap().writers,
        [net.nodes[1].did]
    );
    assert_eq!(net.values(0, table), values(&[("a", "1")]));
}

#[test]
fn every_node_refuses_an_entry_whose_author_never_was_a_writer() {
    let mut net = Net::linked(4, 10);
    let table = net.found(GroupKind::Table, &[1, 2, 3], &[]);
    net.expel(table, 3);
    net.run_for(2_000);
    let key = Some(KeyVersion {
        key_hash: [1; 16],
        version: 1,
    });
    // A plain group would take the second from a host, as the post of a former member.
    for author in [2, 3] {
        let forged = net.forge(author, table, 1, key);
        assert_eq!(net.judge(1, table, &forged, 0), Err("table/not_a_writer"));
    }
    let owners = net.forge(0, table, 1, key);
    assert_eq!(net.judge(1, table, &owners, 0), Ok(()));
    let post = net.forge(0, table, 1, None);
    assert_eq!(net.judge(1, table, &post, 0), Err("group/is_table"));
    let last = net.forge(
        0,
        table,
        1,
        Some(KeyVersion {
            key_hash: [1; 16],
            version: u64::MAX,
        }),
    );
    assert_eq!(net.judge(1, table, &last, 0), Err("log/too_old"));

    let envelope = &net.forge(2, table, 2, key);
    let frame = Frame::Send {
        log: LogId::group(table),
        envelope,
    }
    .to_bytes();
    let message = overlane_core::wire::cbor::to_vec(&WireMessage::Frames(vec![FrameBytes(&frame)]));
    let sender = net.nodes[2].did;
    let now = net.now();
    net.groups(0).handle_message(sender, &message, now);
    assert_eq!(net.held(0, table), 0);
}

#[test]
fn only_the_owner_posts_to_an_owner_log() {
    let mut net = Net::linked(3, 11);
    let group = net.found(GroupKind::OwnerLog, &[1, 2], &[]);
    let post = Ask::Post {
        group,
        bodies: vec![b"news".to_vec()],
    };
    assert_eq!(
        net.asked(1, post.clone()).unwrap_err().code(),
        "group/only_owner_posts"
    );
    net.asked(0, post).unwrap();
    net.run_until_all_hold(&[1, 2], group, 1);
    assert_eq!(net.bodies(2, group), ["news"]);
    net.reopen_with(0, |_| {});
    let forged = net.forge(1, group, 1, None);
    assert_eq!(
        net.judge(0, group, &forged, 1),
        Err("group/only_owner_posts")
    );
    assert_eq!(
        net.judge(2, group, &forged, 0),
        Err("group/only_owner_posts")
    );
    assert_eq!(
        net.write(0, group, &[("a", None)]),
        Err("table/not_a_table")
    );
}

#[test]
fn a_wrong_clock_does_not_freeze_a_key() {
    let mut net = Net::linked(2, 12);
    let table = net.found(GroupKind::Table, &[1], &[1]);
    net.isolate(1);
    net.set_clock(1, 200 * DAY_MS);
    net.write(1, table, &[("a", Some("ahead")), ("b", Some("ahead"))])
        .unwrap();
    net.set_clock(1, 0);
    net.run_for(5_000);
    net.put(0, table, "a", "later");
    net.reconnect(1);
    net.run_for(5_000);
    for node in 0..2 {
        assert_eq!(
            net.values(node, table),
            values(&[("a", "later"), ("b", "ahead")]),
            "{node}"
        );
    }

    // A host's entry is taken with any date, and a writer that has seen it still replaces it.
    net.set_clock(0, 200 * DAY_MS);
    net.put(0, table, "c", "ahead");
    net.set_clock(0, 0);
    net.run_for(5_000);
    net.put(1, table, "c", "seen");
    net.run_for(5_000);
    assert_eq!(net.values(0, table)["c"], "seen");
}

#[test]
fn a_newcomer_downloads_only_the_newest_entries() {
    let mut net = Net::linked(2, 13);
    let table = net.found(GroupKind::Table, &[], &[]);
    for _ in 0..40 {
        net.fill(table, 0..5, "x");
    }
    let ticket = net.invite(0, table, 1);
    net.join(1, ticket);
    net.run_for(2_000);
    assert_eq!(net.values(1, table).len(), 5);
    let bytes = net.nodes[1].groups.given_bytes;
    assert!(bytes < 6_000, "{bytes}");
}

#[test]
fn a_returning_node_downloads_only_the_changed_entries() {
    let mut net = Net::linked(2, 14);
    let table = net.found(GroupKind::Table, &[1], &[]);
    net.fill(table, 0..1_200, "x");
    net.run_for(5_000);
    net.crash(1);
    for letter in ["y", "z"] {
        net.fill(table, (0..1_200).rev().step_by(6), letter);
    }
    net.nodes[1].groups.given_bytes = 0;
    net.start(1);
    net.run_for(5_000);
    assert_eq!(net.values(1, table), net.values(0, table));
    let bytes = net.nodes[1].groups.given_bytes;
    assert!(bytes < 200 * 600, "{bytes}");

    // A key that changes again and again does not make either side compare the whole table.
    let host = net.nodes[0].did;
    for letter in ["a", "b", "c"] {
        net.fill(table, 0..1, letter);
        net.run_for(500);
    }
    assert!(
        net.groups(1)
            .logs()
            .last_compared(&LogId::group(table), &host)
            < 10
    );
    assert_eq!(net.values(1, table)["000000"], "c".repeat(100));
}

/// Each write has a later time than the one before, so the last write to a key must win everywhere.
#[test]
fn copies_converge_and_never_go_back() {
    for seed in 0..2 {
        let mut net = Net::linked(4, 100 + seed);
        let table = net.found(GroupKind::Table, &[1, 2], &[1, 2]);
        net.add_host(table, 3);
        let mut written = BTreeMap::new();
        let mut seen = BTreeMap::new();
        let mut backup = net.copied(3);
        for step in 0..50 {
            let node = net.random.below(3) as usize;
            let key = format!("{}", net.random.below(4));
            match net.random.below(10) {
                0 => net.isolate(node),
                1 | 2 => net.reconnect(node),
                3 => net.reopen_with(node, |_| {}),
                4 => {
                    let current = net.copied(3);
                    net.put_back(3, std::mem::replace(&mut backup, current));
                }
                choice => {
                    let value = (choice > 5).then(|| step.to_string());
                    net.write(node, table, &[(&key, value.as_deref())]).unwrap();
                    written.insert(key, value);
                }
            }
            let pause_ms = [10, 10, 300, 300, 2_000, 20_000][net.random.below(6) as usize];
            net.run_for(pause_ms);
            for node in 0..3 {
                let now = net.groups_now(node);
                let mut cursor = TableCursor::default();
                // A cursor of another node gets the deletions too.
                let other = (node + 1) % 3;
                for at in [other, node] {
                    let changes = net
                        .groups(at)
                        .table_changes(table, "", cursor, true, &|_| true, now)
                        .unwrap();
                    cursor = changes.cursor;
                    for entry in changes.entries {
                        let before = seen.insert((at, entry.key), entry.written_ms);
                        assert!(before <= Some(entry.written_ms), "seed {seed}, step {step}");
                    }
                }
            }
        }
        (0..4).for_each(|node| net.reconnect(node));
        net.run_for(130_000);
        let expected = Values::from_iter(
            written
                .into_iter()
                .filter_map(|(key, value)| Some((key, value?))),
        );
        for node in 0..3 {
            assert_eq!(
                net.values(node, table),
                expected,
                "seed {seed}, node {node}"
            );
            assert_eq!(net.groups(node).view_of(table).unwrap().waiting, 0);
        }
    }
}
