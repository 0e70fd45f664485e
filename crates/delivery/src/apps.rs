//! Applications: namespaces with an order, budgets, idempotency keys and senders of their own.
//!
//! A declaration is local to its node. The sender's gives the application a conversation of its own
//! with each destination, and the destination's gives it a budget in the receive queue.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use overlane_core::Did;
use overlane_core::group::GroupId;
use overlane_core::ordered::OrderedMap;
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer, record};

use crate::rows::{Rows, Stored, Table};
use crate::wire::check_namespace;
use crate::{DeliveryError, EPOCHS_MAX};

/// Applications on one node.
pub const APPS_MAX: usize = 32;

/// The allowed senders of one application.
pub const APP_SENDERS_MAX: usize = 4_096;

/// The groups that one application's token can be limited to.
pub const APP_GROUPS_MAX: usize = 1_024;

// Each application takes an epoch at every destination, and another after each restore.
const _: () = assert!(4 * (APPS_MAX + 1) <= EPOCHS_MAX);

/// Whether `namespace` is `name` or lies below `name.`.
pub(crate) fn owns(name: &[u8], namespace: &[u8]) -> bool {
    let rest = namespace.strip_prefix(name);
    rest.is_some_and(|rest| rest.first().is_none_or(|byte| *byte == b'.'))
}

/// Whether a namespace can name an application or a subscription.
pub(crate) fn is_name(name: &str) -> bool {
    let is_odd = |sign: char| !sign.is_alphanumeric() && !"-_./:@".contains(sign);
    !name.split('.').any(str::is_empty) && !name.contains(is_odd)
}

/// Whether a filter selects a namespace. `tele.*` selects `tele` and every namespace below `tele.`.
/// Any other filter selects only itself.
pub fn matches(filter: &str, namespace: impl AsRef<[u8]>) -> bool {
    match filter.strip_suffix(".*") {
        Some(name) => owns(name.as_bytes(), namespace.as_ref()),
        None => filter.as_bytes() == namespace.as_ref(),
    }
}

/// The declaration of an application.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct App {
    /// It owns this namespace and those below `NAME.`.
    pub name: String,
    /// Its budget in the outbox. By default it is as large as the node's.
    pub outbox_bytes: Option<u64>,
    /// Its budget in the receive queue. By default it is as large as the node's.
    pub queue_bytes: Option<u64>,
    /// The other nodes that may send to it. If this is empty, any node may.
    pub senders: BTreeSet<Did>,
    /// If there are any, its API token is limited to these groups: it can post, read, subscribe and
    /// consume. Otherwise the token reaches no group.
    #[cfg_attr(feature = "serde", serde(serialize_with = "serialize_groups"))]
    pub groups: BTreeSet<GroupId>,
    /// Whether a token that is limited to groups can send messages too.
    pub messages: bool,
}

impl App {
    /// An application with default budgets that accepts any sender.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            outbox_bytes: None,
            queue_bytes: None,
            senders: BTreeSet::new(),
            groups: BTreeSet::new(),
            messages: false,
        }
    }

    /// Whether its API token can use the outbox.
    pub fn can_send(&self) -> bool {
        self.groups.is_empty() || self.messages
    }

    fn allows(&self, from: Did) -> bool {
        self.senders.is_empty() || self.senders.contains(&from)
    }

    /// Takes from the `old` declaration each setting that this one omits, and that is not `reset`.
    fn keep_omitted(&mut self, old: &Self, reset: AppReset) {
        if !reset.budgets {
            self.outbox_bytes = self.outbox_bytes.or(old.outbox_bytes);
            self.queue_bytes = self.queue_bytes.or(old.queue_bytes);
        }
        if !reset.senders && self.senders.is_empty() {
            self.senders.clone_from(&old.senders);
        }
        if !reset.groups && self.groups.is_empty() {
            self.groups.clone_from(&old.groups);
        }
        // Without groups, `messages` has no meaning and is not stored.
        self.messages |= !reset.messages && old.messages && !old.groups.is_empty();
    }

    fn validate(&self) -> Result<(), DeliveryError> {
        check_namespace(self.name.as_bytes())?;
        if !is_name(&self.name) {
            return Err(invalid(format!(
                "{:?} cannot name an application: use letters, digits and - _ / : @, with single dots between them, as in com.example.shop",
                self.name
            )));
        }
        if [self.outbox_bytes, self.queue_bytes].contains(&Some(0)) {
            return Err(invalid(
                "a budget of 0 bytes holds no message: omit it for the default",
            ));
        }
        if self.senders.len() > APP_SENDERS_MAX {
            return Err(invalid(format!(
                "an application can list at most {APP_SENDERS_MAX} senders: use a private overlay instead"
            )));
        }
        if self.groups.len() > APP_GROUPS_MAX {
            return Err(invalid(format!(
                "an application can list at most {APP_GROUPS_MAX} groups"
            )));
        }
        Ok(())
    }
}

#[cfg(feature = "serde")]
fn serialize_groups<S: serde::Serializer>(
    groups: &BTreeSet<GroupId>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(groups.iter().map(GroupId::to_string))
}

fn invalid(cause: impl Into<String>) -> DeliveryError {
    DeliveryError::BadApp {
        cause: cause.into(),
    }
}

/// The settings that return to their defaults if a repeated declaration omits them.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, Default)]
pub struct AppReset {
    /// Both budgets.
    pub budgets: bool,
    /// [`App::senders`].
    pub senders: bool,
    /// [`App::groups`].
    pub groups: bool,
    /// [`App::messages`].
    pub messages: bool,
}

impl AppReset {
    /// Every setting.
    pub const ALL: Self = Self {
        budgets: true,
        senders: true,
        groups: true,
        messages: true,
    };
}

/// The hash of an application's API token. The token itself is never stored.
pub type TokenHash = [u8; 32];

/// A request about declarations. It is answered with `Apps`.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum AppRequest {
    /// Declare an application with this token. If it exists, it keeps its token and the settings that
    /// the declaration omits, and the answer has the old declaration.
    Add(App, TokenHash),
    /// Like `Add`, but some omitted settings return to their defaults.
    Reset(App, TokenHash, AppReset),
    /// Replace an application's token.
    SetToken(String, TokenHash),
    /// Remove a declaration. Its messages stay in both queues.
    Remove(String),
    /// Find the application with this token, if there is one.
    Authenticate(TokenHash),
}

/// The application that a request is confined to.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Grant {
    /// Its name.
    pub app: String,
    /// If set, the grant ends when the application's token is replaced.
    pub token: Option<TokenHash>,
    /// The groups that it reaches.
    pub groups: BTreeSet<GroupId>,
}

impl Grant {
    /// A grant for this application.
    pub fn new(app: impl Into<String>, token: Option<TokenHash>) -> Self {
        let (app, groups) = (app.into(), BTreeSet::new());
        Self { app, token, groups }
    }
}

/// A copy of the declarations, for traffic that does not pass through the queues.
#[doc(hidden)]
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AppRules(Arc<Vec<(App, TokenHash)>>);

impl AppRules {
    /// The hashes of the applications' tokens.
    pub fn tokens(&self) -> impl Iterator<Item = TokenHash> {
        self.0.iter().map(|(_, token)| *token)
    }

    /// Whether another node may send in a namespace.
    pub fn allows(&self, from: Did, namespace: &str) -> bool {
        let mut apps = self.0.iter().map(|(app, _)| app);
        apps.find(|app| owns(app.name.as_bytes(), namespace.as_bytes()))
            .is_none_or(|app| app.allows(from))
    }

    /// Checks that a namespace is valid, and that a grant reaches its messages. `rules` is `None` while the declarations
    /// are unknown.
    ///
    /// # Errors
    /// The namespace is invalid or another application's, or the grant has ended or is only for groups.
    pub fn check(
        rules: Option<&Self>,
        namespace: &str,
        grant: Option<&Grant>,
    ) -> Result<(), DeliveryError> {
        check_namespace(namespace.as_bytes())?;
        let Some(grant) = grant else {
            return Ok(());
        };
        if let Some(rules) = rules {
            let declared = rules.0.iter().find(|(app, _)| app.name == grant.app);
            let (app, token) = declared.ok_or_else(|| unknown(&grant.app))?;
            grant.check_token(token)?;
            if grant.token.is_some() && !app.can_send() {
                return Err(grant.forbid("use messages with a token for groups".to_owned()));
            }
        }
        grant.check_namespace(namespace)
    }

    /// Like [`check`](Self::check), for a group's presence or one of its namespaces. A grant for a group reaches all of those.
    ///
    /// # Errors
    /// The namespace is invalid, or the grant has ended or does not reach the group.
    pub fn check_group(
        rules: Option<&Self>,
        group: GroupId,
        namespace: Option<&str>,
        grant: Option<&Grant>,
    ) -> Result<(), DeliveryError> {
        check_namespace(namespace.unwrap_or_default().as_bytes())?;
        let Some(grant) = grant else {
            return Ok(());
        };
        let mut is_granted = grant.groups.contains(&group);
        if let Some(rules) = rules {
            let declared = rules.0.iter().find(|(app, _)| app.name == grant.app);
            let (app, token) = declared.ok_or_else(|| unknown(&grant.app))?;
            grant.check_token(token)?;
            is_granted &= app.groups.contains(&group);
        }
        if !is_granted {
            return Err(grant.forbid(format!("use the group {group}")));
        }
        Ok(())
    }
}

fn unknown(name: &str) -> DeliveryError {
    DeliveryError::UnknownApp {
        name: name.chars().take(64).collect(),
    }
}

/// How full an application's part of a queue is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct AppDepth {
    /// Messages in it.
    pub messages: u64,
    /// Bytes charged to its budget.
    pub bytes: u64,
    /// Its budget.
    pub budget_bytes: u64,
}

/// An application's messages since the node started, or since it was declared.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct AppCounters {
    /// Messages that the outbox accepted.
    pub accepted: u64,
    /// Messages that their destination confirmed.
    pub delivered: u64,
    /// Messages that entered the receive queue.
    pub received: u64,
    /// Messages that consumers acknowledged.
    pub acked: u64,
}

/// The state of one application.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct AppStats {
    /// Its declaration.
    pub app: App,
    /// The pending messages that were sent since it was declared.
    pub outbox: AppDepth,
    /// Why its pending messages wait, as an error code.
    pub problem: Option<&'static str>,
    /// Its unacknowledged messages in the receive queue.
    pub queue: AppDepth,
    /// Senders that are held back because their share of its budget is full.
    pub blocked_senders: Vec<Did>,
    /// Messages from senders that it does not allow, since the node started.
    pub refused: u64,
    /// Its part of the node's counts.
    pub counters: AppCounters,
    /// The subscriptions in its namespaces to groups that it is not declared with. It still gets their posts.
    pub outside_subscriptions: Vec<String>,
}

record! {
    struct AppRow else "AppRow" {
        number: u64,
        name: Bytes,
        token: TokenHash,
        outbox_bytes: Option<u64>,
        queue_bytes: Option<u64>,
        senders: Vec<Did>,
    }
}

record! {
    struct GroupAccess else "GroupAccess" {
        version: u32,
        groups: Vec<[u8; 32]>,
        messages: bool,
    }
}

const GROUP_ACCESS_VERSION: u32 = 1;

/// An [`AppRow`], or `[row, access]` for an application with groups. Both are in one row, so that
/// neither damage nor an older release can keep the token and lose its limit.
struct StoredApp(AppRow, Option<GroupAccess>);

impl Encode for StoredApp {
    fn encode(&self, writer: &mut Writer) {
        match self {
            Self(row, None) => row.encode(writer),
            Self(row, Some(access)) => {
                row.encode(writer.array(2));
                access.encode(writer);
            }
        }
    }
}

impl<'a> Decode<'a> for StoredApp {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        if reader.clone().array()? != 2 {
            return Ok(Self(AppRow::decode(reader)?, None));
        }
        let (row, access) = <(AppRow, GroupAccess)>::decode(reader)?;
        match access.version {
            GROUP_ACCESS_VERSION => Ok(Self(row, Some(access))),
            _ => Err(Reader::invalid(at, "groups of an application: version")),
        }
    }
}

record! {
    /// What an application holds in the receive queue.
    #[derive(Default)]
    pub(crate) struct AppTotals else "AppTotals" {
        pub(crate) messages: u64,
        pub(crate) bytes: u64,
        /// Pages from this message number on are still charged as undeclared.
        pub(crate) counted_to: u64,
    }
}

/// Stands for the undeclared namespaces where an application's number is expected.
pub(crate) const UNDECLARED: u64 = 0;

pub(crate) struct Declared {
    /// Differs from that of every earlier declaration.
    pub(crate) number: u64,
    pub(crate) app: App,
    pub(crate) token: TokenHash,
    pub(crate) totals: AppTotals,
    /// Whether `totals` must be written.
    pub(crate) changed: bool,
    pub(crate) refused: u64,
    pub(crate) counters: AppCounters,
}

impl Declared {
    fn new(number: u64, app: App, token: TokenHash, totals: AppTotals) -> Self {
        Self {
            number,
            app,
            token,
            totals,
            changed: false,
            refused: 0,
            counters: AppCounters::default(),
        }
    }

    pub(crate) fn name(&self) -> &[u8] {
        self.app.name.as_bytes()
    }

    pub(crate) fn save(&self, rows: &mut Rows) {
        let row = AppRow {
            number: self.number,
            name: Bytes::copy_from_slice(self.name()),
            token: self.token,
            outbox_bytes: self.app.outbox_bytes,
            queue_bytes: self.app.queue_bytes,
            senders: self.app.senders.iter().copied().collect(),
        };
        let access = (!self.app.groups.is_empty()).then(|| GroupAccess {
            version: GROUP_ACCESS_VERSION,
            groups: self.app.groups.iter().map(|group| group.0).collect(),
            messages: self.app.messages,
        });
        rows.put(Table::App.number(self.number), &StoredApp(row, access));
    }
}

/// The declared applications. None lies below another.
pub(crate) struct Apps {
    pub(crate) declared: Vec<Declared>,
    pub(crate) rules: AppRules,
    /// The number of the latest declaration, even if it was removed.
    last_number: u64,
    /// Pending bytes in the conversations of each application, removed ones included.
    outbox_bytes: OrderedMap<Bytes, u64>,
}

impl Apps {
    pub(crate) fn open(rows: &mut Rows) -> Stored<Self> {
        let mut apps = Self {
            declared: Vec::new(),
            rules: AppRules::default(),
            last_number: rows.get(&Table::LastApp.key(&[]))?.unwrap_or_default(),
            outbox_bytes: OrderedMap::new(),
        };
        for StoredApp(row, access) in rows.all(Table::App)? {
            let groups = access.iter().flat_map(|access| &access.groups);
            let app = App {
                name: String::from_utf8_lossy(&row.name).into_owned(),
                outbox_bytes: row.outbox_bytes,
                queue_bytes: row.queue_bytes,
                senders: row.senders.into_iter().collect(),
                groups: groups.copied().map(GroupId).collect(),
                messages: access.is_some_and(|access| access.messages),
            };
            let totals = rows.get(&Table::AppTotals.number(row.number))?;
            apps.last_number = apps.last_number.max(row.number);
            let declared = Declared::new(row.number, app, row.token, totals.unwrap_or_default());
            apps.declared.push(declared);
        }
        apps.copy_rules();
        Ok(apps)
    }

    /// Returns the settings that it replaces.
    pub(crate) fn add(
        &mut self,
        rows: &mut Rows,
        mut app: App,
        token: TokenHash,
        reset: AppReset,
    ) -> Result<Option<App>, DeliveryError> {
        app.validate()?;
        if let Ok(declared) = self.named_mut(&app.name) {
            app.keep_omitted(&declared.app, reset);
            let old = std::mem::replace(&mut declared.app, app);
            declared.save(rows);
            return Ok(Some(old));
        }
        let name = app.name.as_bytes();
        let overlaps = |it: &&Declared| owns(it.name(), name) || owns(name, it.name());
        if let Some(other) = self.declared.iter().find(overlaps) {
            return Err(invalid(format!(
                "the namespaces of {:?} overlap those of the application {:?}: choose another name, or remove that one",
                app.name, other.app.name
            )));
        }
        if self.declared.len() >= APPS_MAX {
            return Err(invalid(format!(
                "a node has at most {APPS_MAX} applications: remove one"
            )));
        }
        self.last_number += 1;
        rows.put(Table::LastApp.key(&[]), &self.last_number);
        let declared = Declared::new(self.last_number, app, token, AppTotals::default());
        declared.save(rows);
        self.declared.push(declared);
        Ok(None)
    }

    pub(crate) fn remove(&mut self, rows: &mut Rows, number: u64) {
        rows.delete(Table::App.number(number));
        rows.delete(Table::AppTotals.number(number));
        self.declared.retain(|it| it.number != number);
    }

    pub(crate) fn were_used(&self) -> bool {
        self.last_number > UNDECLARED
    }

    pub(crate) fn owner(&self, namespace: &[u8]) -> Option<&Declared> {
        self.declared.iter().find(|it| owns(it.name(), namespace))
    }

    /// The number of a namespace's application, or [`UNDECLARED`].
    pub(crate) fn number_of(&self, namespace: &[u8]) -> u64 {
        self.owner(namespace).map_or(UNDECLARED, |it| it.number)
    }

    pub(crate) fn get(&self, number: u64) -> Option<&Declared> {
        self.declared.iter().find(|it| it.number == number)
    }

    pub(crate) fn get_mut(&mut self, number: u64) -> Option<&mut Declared> {
        self.declared.iter_mut().find(|it| it.number == number)
    }

    pub(crate) fn named(&self, name: &[u8]) -> Option<&Declared> {
        self.declared.iter().find(|it| it.name() == name)
    }

    pub(crate) fn named_mut(&mut self, name: &str) -> Result<&mut Declared, DeliveryError> {
        let found = self.declared.iter_mut().find(|it| it.app.name == name);
        found.ok_or_else(|| unknown(name))
    }

    /// Whether another node may send in a namespace.
    pub(crate) fn allows(&self, from: Did, namespace: &[u8]) -> bool {
        self.owner(namespace)
            .is_none_or(|owner| owner.app.allows(from))
    }

    /// Brings [`rules`](Self::rules) up to date.
    pub(crate) fn copy_rules(&mut self) {
        let declared = self.declared.iter();
        let rules = declared.map(|declared| (declared.app.clone(), declared.token));
        self.rules = AppRules(Arc::new(rules.collect()));
    }

    pub(crate) fn count_refusal(&mut self, namespace: &[u8]) {
        if let Some(declared) = self.get_mut(self.number_of(namespace)) {
            declared.refused += 1;
        }
    }

    /// Updates the counters of the application that owns `namespace`, if any does.
    pub(crate) fn count(&mut self, namespace: Option<&[u8]>, add: impl FnOnce(&mut AppCounters)) {
        let mut all = self.declared.iter_mut();
        if let Some(owner) = namespace.and_then(|name| all.find(|it| owns(it.name(), name))) {
            add(&mut owner.counters);
        }
    }

    /// Accounts for pending bytes in a conversation of the application `name`.
    pub(crate) fn charge_outbox(&mut self, name: Option<&Bytes>, added: u64, removed: u64) {
        if let Some(name) = name {
            let bytes = self.outbox_bytes.remove(name).unwrap_or_default();
            let bytes = (bytes + added).saturating_sub(removed);
            self.outbox_bytes
                .extend((bytes > 0).then(|| (name.clone(), bytes)));
        }
    }

    /// The bytes charged to an application's outbox budget. `total` is that of the whole outbox.
    pub(crate) fn outbox_bytes(&self, number: u64, total: u64) -> u64 {
        let of = |it: &Declared| self.outbox_bytes.get(it.name()).map_or(0, |bytes| *bytes);
        match self.get(number) {
            Some(declared) => of(declared),
            None => total.saturating_sub(self.declared.iter().map(of).sum()),
        }
    }

    pub(crate) fn write_totals(&mut self, rows: &mut Rows) {
        for declared in &mut self.declared {
            if std::mem::take(&mut declared.changed) {
                rows.put(Table::AppTotals.number(declared.number), &declared.totals);
            }
        }
    }
}
