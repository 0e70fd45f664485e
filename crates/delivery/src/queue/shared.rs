//! Shared pages: the small single transactions of one round are stored together, from any senders.
//!
//! A shared page takes one row for its transactions and one that lists their ids, senders and costs. The ids are
//! digests and have no order, so those lists are loaded into memory at a start. Each transaction keeps its own number,
//! mark and proofs, and its room in the budget is free as soon as it is acknowledged. The part of the proofs that a
//! run frame's transactions share is stored once in each page, and so is each delegation.

use std::mem::take;
use std::sync::Arc;

use bytes::Bytes;
use foldhash::HashMap;
use overlane_core::Did;
use overlane_core::ordered::OrderedSet;
use overlane_core::transaction::stored_delegations;
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer, record};

use super::marks::{Mark, Run, from_runs, to_runs};
use super::pages::{Page, PageRow, Pages, overhead};
use super::usage::Ledger;
use crate::id::ConversationId;
use crate::machine::Context;
use crate::repair::{MayHaveLost, Missing};
use crate::rows::{Rows, Stored, Table};
use crate::wire::{Record, message_cost};
use crate::{Action, Arrival, MessageId, PART_BYTES, Source};

/// The first item of a shared page's row.
const VERSION: u64 = 3;

/// The same in stored pages that share no part of their proofs.
const PLAIN_VERSION: u64 = 1;

/// The same in stored pages that share only runs.
const RUNS_VERSION: u64 = 2;

/// The most delegations in one transaction's proofs: the origin's and the hop's. A page with more is corrupt.
const DELEGATIONS_MAX: usize = 2;

/// A transaction with a larger body gets a page of its own.
const BODY_MAX_BYTES: usize = 4 << 10;

/// A page ends once its transactions cost this much. That is about a hundred small ones. Keep a page below
/// 128 KiB, so that a repair can correct a flipped bit in it.
const PAGE_BYTES: u64 = 112 << 10;

/// The most shared pages, which bounds the index in memory. In a longer backlog each transaction gets its own page.
const SHARED_PAGES_MAX: usize = 2_048;

/// With less room on the disk nothing is gathered, so that each transaction counts against the room at once.
const ROOM_MIN_BYTES: u64 = 16 * PAGE_BYTES;

const _: () = assert!(
    BODY_MAX_BYTES <= PART_BYTES,
    "a member has no rows for parts"
);

record! {
    /// A transaction in a shared page.
    pub(super) struct Member else "Member" {
        source: Source,
        namespace: Bytes,
        pub(super) body: Bytes,
    }
}

record! {
    /// A transaction in the index row of its page.
    struct Listing else "Listing" {
        conversation: ConversationId,
        from: Did,
        cost: u64,
    }
}

/// The conversation in a single transaction's id.
pub(super) fn conversation_of(source: &Source) -> ConversationId {
    MessageId::of_transaction(source.carrier.digest).conversation
}

impl Member {
    fn listing(&self) -> Listing {
        Listing {
            conversation: conversation_of(&self.source),
            from: self.source.from,
            cost: overhead(&self.source) + message_cost(self.namespace.len(), self.body.len()),
        }
    }

    fn split(self, offset: u64) -> (Source, Record) {
        let Self {
            source,
            namespace,
            body,
        } = self;
        (
            source,
            Record {
                offset,
                part: 0,
                total_bytes: body.len() as u32,
                namespace,
                body,
            },
        )
    }

    fn into_own_page(self) -> PageRow {
        let (source, record) = self.split(0);
        PageRow {
            conversation: conversation_of(&source),
            source: source.standalone(),
            records: vec![record],
        }
    }
}

/// The runs of a page, and its members. Each has the index of its run instead of the run.
type WithRuns = (Vec<Bytes>, Vec<Option<(Option<u32>, Member)>>);

/// Compares buffers and not bytes: every member of a run has a clone of the same one.
fn is_same_run(one: &Bytes, other: &Bytes) -> bool {
    std::ptr::eq(&one[..], &other[..])
}

/// Where each delegation goes into what is left of a member's proofs, and its index in the page.
type Cuts = Vec<(u32, u32)>;

/// The delegations of a page, and the cuts of each member that is not null.
type Delegations = (Vec<Bytes>, Vec<Cuts>);

/// Takes the parts that members may share out of their proofs.
#[derive(Default)]
struct Separator<'a> {
    runs: Vec<Bytes>,
    delegations: Vec<Bytes>,
    indices: HashMap<&'a [u8], u32>,
    cuts: Vec<Cuts>,
}

impl<'a> Separator<'a> {
    fn separate(members: &'a [Option<Member>]) -> (WithRuns, Delegations) {
        let mut parts = Self::default();
        let separate = |member: &'a Option<Member>| Some(parts.member(member.as_ref()?));
        let members = members.iter().map(separate).collect();
        ((parts.runs, members), (parts.delegations, parts.cuts))
    }

    fn member(&mut self, member: &'a Member) -> (Option<u32>, Member) {
        let run = member.source.run.as_ref().map(|run| self.run(run));
        let source = Source {
            proofs: self.cut_delegations(&member.source.proofs),
            run: None,
            ..member.source
        };
        let member = Member {
            source,
            namespace: member.namespace.clone(),
            body: member.body.clone(),
        };
        (run, member)
    }

    fn run(&mut self, run: &Bytes) -> u32 {
        let known = self.runs.iter().rposition(|known| is_same_run(known, run));
        known.unwrap_or_else(|| {
            self.runs.push(run.clone());
            self.runs.len() - 1
        }) as u32
    }

    /// Returns what is left of the proofs.
    fn cut_delegations(&mut self, proofs: &'a Bytes) -> Bytes {
        let mut left = Vec::new();
        let mut cuts = Cuts::new();
        let mut copied = 0;
        for range in stored_delegations(proofs) {
            left.reserve_exact(proofs.len() - copied - range.len());
            left.extend_from_slice(proofs.get(copied..range.start).unwrap_or_default());
            copied = range.end;
            let delegation = proofs.get(range).unwrap_or_default();
            let index = self.indices.entry(delegation).or_insert_with(|| {
                self.delegations.push(proofs.slice_ref(delegation));
                self.delegations.len() as u32 - 1
            });
            cuts.push((left.len() as u32, *index));
        }
        self.cuts.push(cuts);
        if copied == 0 {
            return proofs.clone();
        }
        left.extend_from_slice(proofs.get(copied..).unwrap_or_default());
        left.into()
    }
}

/// Restores a member's proofs. Returns `None` if the cuts do not fit them.
fn insert_delegations(left: &[u8], cuts: &Cuts, delegations: &[Bytes]) -> Option<Bytes> {
    let mut pieces = [&[][..]; 2 * DELEGATIONS_MAX + 1];
    let mut unused = pieces.iter_mut();
    let mut copied = 0;
    for &(offset, index) in cuts {
        *unused.next()? = left.get(copied..offset as usize)?;
        *unused.next()? = delegations.get(index as usize)?;
        copied = offset as usize;
    }
    *unused.next()? = left.get(copied..)?;
    Some(pieces.concat().into())
}

fn join_delegations(
    mut members: Vec<Option<Member>>,
    (delegations, cuts): Delegations,
) -> Option<Vec<Option<Member>>> {
    let mut cuts = cuts.iter();
    for member in members.iter_mut().flatten() {
        let cuts = cuts.next()?;
        if !cuts.is_empty() {
            member.source.proofs = insert_delegations(&member.source.proofs, cuts, &delegations)?;
        }
    }
    cuts.next().is_none().then_some(members)
}

fn join_runs((runs, members): WithRuns) -> Result<Vec<Option<Member>>, CborError> {
    let join = |(index, mut member): (Option<u32>, Member)| {
        if let Some(index) = index {
            let run = runs.get(index as usize).cloned();
            member.source.run = Some(run.ok_or(Reader::invalid(0, "run of a shared page"))?);
        }
        Ok(member)
    };
    let members = members.into_iter();
    members.map(|member| member.map(join).transpose()).collect()
}

/// A row of the table of pages.
pub(super) enum StoredPage {
    Own(PageRow),
    /// `[version, [[runs, members], [delegations, cuts]]]`. An acknowledged member may be null, but at least one is left.
    Shared(Vec<Option<Member>>),
}

impl Encode for StoredPage {
    fn size_hint(&self) -> usize {
        match self {
            Self::Own(row) => row.size_hint(),
            Self::Shared(members) => members.iter().flatten().map(Member::size_hint).sum(),
        }
    }

    fn encode(&self, writer: &mut Writer) {
        match self {
            Self::Own(row) => row.encode(writer),
            Self::Shared(members) => {
                Separator::separate(members).encode(writer.array(2).uint(VERSION));
            }
        }
    }
}

impl<'a> Decode<'a> for StoredPage {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        if reader.clone().array()? != 2 {
            return PageRow::decode(reader).map(Self::Own);
        }
        reader.expect_array(2)?;
        match reader.uint()? {
            VERSION => {
                let (with_runs, delegations) = reader.value()?;
                join_delegations(join_runs(with_runs)?, delegations)
                    .map(Self::Shared)
                    .ok_or(Reader::invalid(0, "delegations of a shared page"))
            }
            PLAIN_VERSION => reader.value().map(Self::Shared),
            RUNS_VERSION => join_runs(reader.value()?).map(Self::Shared),
            _ => Err(Reader::invalid(0, "version of a shared page")),
        }
    }
}

/// The transactions of a shared page in memory. The offset of each record is its index here.
pub(super) struct Members {
    /// `None` once a transaction is acknowledged and its room is released.
    sources: Vec<Option<Arc<Source>>>,
    /// How many of them the row still holds.
    stored: usize,
}

impl Members {
    pub(super) fn source(&self, record: &Record) -> Option<&Arc<Source>> {
        self.sources.get(record.offset as usize)?.as_ref()
    }
}

impl Page {
    /// Returns `None` if the row has no member.
    pub(super) fn shared(last: u64, row: Vec<Option<Member>>, marks: Vec<Run>) -> Option<Self> {
        let source = row.iter().flatten().next()?.source.clone();
        let mut members = Members {
            sources: Vec::with_capacity(row.len()),
            stored: row.iter().flatten().count(),
        };
        let mut entries = Vec::with_capacity(row.len());
        for ((offset, member), mut mark) in (0..).zip(row).zip(from_runs(marks)) {
            let (source, record) = member.map(|member| member.split(offset)).unzip();
            mark.acked |= source.is_none();
            members
                .sources
                .push(source.filter(|_| !mark.acked).map(Arc::new));
            entries.push((record.unwrap_or_else(|| Record::tombstone(offset)), mark));
        }
        let mut page = Self::of_entries(last, conversation_of(&source), source, entries);
        page.members = Some(members);
        Some(page)
    }

    /// Writes the row again without its acknowledged members, if enough of them are, or if the others will stay.
    fn compact(&mut self, cx: &mut Context) {
        let has_stragglers = self.is_worth_reclaiming(cx);
        let key = Table::QueuePage.number(self.end() - 1);
        let Some(members) = &mut self.members else {
            return;
        };
        let left = members.sources.iter().flatten().count();
        let is_sparse = 2 * left <= members.stored || has_stragglers;
        if left == members.stored || !is_sparse || cx.rows.room() < PAGE_BYTES {
            return;
        }
        members.stored = left;
        let mut row = Vec::new();
        for ((record, _), source) in self.entries.iter_mut().zip(&members.sources) {
            if source.is_none() {
                *record = Record::tombstone(record.offset);
            }
            row.push(source.as_deref().map(|source| Member {
                source: source.clone(),
                namespace: record.namespace.clone(),
                body: record.body.clone(),
            }));
        }
        cx.rows.put(key, &StoredPage::Shared(row));
    }
}

/// The index of all shared pages, and the page that is being gathered.
#[derive(Default)]
pub(super) struct SharedPages {
    /// The message number of each unacknowledged member.
    numbers: HashMap<ConversationId, u64>,
    count: usize,
    /// These have the latest numbers, and no rows yet.
    gathered: Vec<Member>,
    gathered_bytes: u64,
}

impl SharedPages {
    pub(super) fn find(&self, id: MessageId) -> Option<u64> {
        (id.offset == 0)
            .then(|| self.numbers.get(&id.conversation).copied())
            .flatten()
    }

    pub(super) fn gathered(&self) -> u64 {
        self.gathered.len() as u64
    }

    /// Whether a transaction may join the page that is being gathered.
    pub(super) fn accepts(&self, cx: &mut Context, arrival: &Arrival) -> bool {
        arrival.source.mail.is_none()
            && arrival.source.subscription().is_none()
            && arrival.body.len() <= BODY_MAX_BYTES
            && self.count < SHARED_PAGES_MAX
            && cx.rows.room() >= ROOM_MIN_BYTES
    }
}

/// The numbers of a page with `count` messages, each with its mark.
fn marks_of(
    rows: &mut Rows,
    last: u64,
    count: usize,
) -> Stored<impl Iterator<Item = (u64, Mark)> + use<>> {
    let runs = rows.get(&Table::Marks.number(last))?.unwrap_or_default();
    Ok(((last + 1).saturating_sub(count as u64)..=last).zip(from_runs(runs)))
}

impl Pages {
    pub(super) fn open_shared(&mut self, cx: &mut Context) -> Stored {
        let mut from = 0;
        while let Some((last, index)) =
            cx.rows
                .seek::<Vec<Listing>>(Table::SharedIndex, &[], from)?
        {
            from = last + 1;
            self.shared.count += 1;
            for ((number, mark), listing) in marks_of(&mut cx.rows, last, index.len())?.zip(index) {
                if !mark.acked {
                    self.shared.numbers.insert(listing.conversation, number);
                    self.usage
                        .change(cx, Ledger::Shared, listing.from, listing.cost, 0);
                }
            }
        }
        Ok(())
    }

    /// Appends and charges a transaction that [`SharedPages::accepts`].
    pub(super) fn gather(&mut self, cx: &mut Context, arrival: &Arrival) -> Stored {
        let member = Member {
            source: arrival.source.clone(),
            namespace: arrival.namespace.clone(),
            body: arrival.body.clone(),
        };
        let Listing {
            conversation,
            from,
            cost,
        } = member.listing();
        self.shared.numbers.insert(conversation, self.totals.next);
        self.charge_in(cx, Ledger::Shared, from, cost, 0);
        self.count_received(cx, &member.source, &member.namespace);
        if let Some(run) = &member.source.run {
            let earlier = self.shared.gathered.iter().rev();
            let mut runs = earlier.filter_map(|earlier| earlier.source.run.as_ref());
            if !runs.any(|known| is_same_run(known, run)) {
                self.shared.gathered_bytes += run.len() as u64;
            }
        }
        self.shared.gathered.push(member);
        self.shared.gathered_bytes += cost;
        if self.shared.gathered_bytes >= PAGE_BYTES {
            self.store_gathered(cx)?;
        }
        Ok(())
    }

    /// Ends the page that is being gathered. A lone transaction gets an ordinary page, which needs no memory.
    pub(super) fn store_gathered(&mut self, cx: &mut Context) -> Stored {
        if take(&mut self.shared.gathered_bytes) == 0 {
            return Ok(());
        }
        let row = match <[Member; 1]>::try_from(take(&mut self.shared.gathered)) {
            Ok([lone]) => {
                let Listing {
                    conversation,
                    from,
                    cost,
                } = lone.listing();
                self.shared.numbers.remove(&conversation);
                self.usage.change(cx, Ledger::Shared, from, 0, cost);
                self.totals.bytes -= cost;
                let message_bytes = cost - overhead(&lone.source);
                let row = lone.into_own_page();
                self.charge(cx, from, overhead(&row.source) + message_bytes, 0)?;
                StoredPage::Own(row)
            }
            Err(members) => {
                let index = Vec::from_iter(members.iter().map(Member::listing));
                cx.rows
                    .put(Table::SharedIndex.number(self.totals.next - 1), &index);
                self.shared.count += 1;
                StoredPage::Shared(members.into_iter().map(Some).collect())
            }
        };
        self.store(cx, row)
    }

    /// Releases the newly acknowledged members of a shared page. It is deleted with its last, and otherwise cached.
    pub(super) fn release_members(&mut self, cx: &mut Context, last: u64, mut page: Page) {
        let sources = page
            .members
            .iter_mut()
            .flat_map(|members| &mut members.sources);
        for (source, (record, mark)) in sources.zip(&page.entries) {
            if let Some(source) = source.take_if(|_| mark.acked) {
                self.shared.numbers.remove(&conversation_of(&source));
                self.charge_in(
                    cx,
                    Ledger::Shared,
                    source.from,
                    0,
                    overhead(&source) + record.message_cost(),
                );
                cx.act(Action::Consumed(source.carrier, 1));
            }
        }
        if page.entries.iter().all(|(_, mark)| mark.acked) {
            self.shared.count = self.shared.count.saturating_sub(1);
            for table in [Table::QueuePage, Table::SharedIndex, Table::Marks] {
                cx.rows.delete(table.number(last));
            }
        } else {
            page.compact(cx);
            self.cache.insert(last, page);
        }
    }
}

/// Gives every surviving member an ordinary page, so that a repair deals with one form. Lists the members of lost
/// pages in `missing`, and returns the numbers of those whose marks may be lost.
pub(super) fn split_shared(
    rows: &mut Rows,
    lost: MayHaveLost<'_>,
    missing: &mut Vec<Missing>,
) -> Stored<OrderedSet<u64>> {
    let mut from = 0;
    while let Some((last, index)) = rows.seek::<Vec<Listing>>(Table::SharedIndex, &[], from)? {
        from = last + 1;
        rows.delete(Table::SharedIndex.number(last));
        if rows
            .get::<StoredPage>(&Table::QueuePage.number(last))?
            .is_none()
        {
            let members = marks_of(rows, last, index.len())?
                .map(|(_, mark)| mark)
                .zip(index);
            let pending = members.filter(|(mark, _)| !mark.acked);
            missing
                .extend(pending.map(|(_, listing)| {
                    Missing::Received(MessageId::new(listing.conversation, 0))
                }));
        }
    }
    let mut uncertain = OrderedSet::new();
    from = 0;
    while let Some((last, page)) = rows.seek(Table::QueuePage, &[], from)? {
        from = last + 1;
        let StoredPage::Shared(members) = page else {
            continue;
        };
        let marks_key = Table::Marks.number(last);
        let has_lost_marks =
            rows.get::<Vec<Run>>(&marks_key)?.is_none() && lost(&marks_key, &marks_key);
        rows.delete(Table::QueuePage.number(last));
        for ((number, mark), member) in marks_of(rows, last, members.len())?.zip(members) {
            if let Some(member) = member.filter(|_| !mark.acked) {
                rows.put(Table::QueuePage.number(number), &member.into_own_page());
                rows.put(Table::Marks.number(number), &to_runs([mark].iter()));
                uncertain.extend(has_lost_marks.then_some(number));
            }
        }
    }
    Ok(uncertain)
}
