//! The steps of a life, and their text. The fuzzer includes this file, so it uses only the standard library.

use std::fmt;
use std::str::FromStr;

/// The longest list of steps.
const STEPS_MAX: usize = 10_000;

/// Beyond the largest message.
const BYTES: u64 = 64 << 20;
const SECONDS: u64 = 30 * 24 * 3_600;
const BUDGET: u64 = 1 << 30;

/// A machine of the team. The first owns it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Who {
    #[default]
    Server,
    Server2,
    Server3,
    Ann,
    Ben,
    Cat,
}

impl Who {
    pub(crate) const SERVERS: [Self; 3] = [Self::Server, Self::Server2, Self::Server3];
    pub(crate) const LAPTOPS: [Self; 3] = [Self::Ann, Self::Ben, Self::Cat];

    pub(crate) fn all() -> impl Iterator<Item = Self> {
        Self::SERVERS.into_iter().chain(Self::LAPTOPS)
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Server => "server",
            Self::Server2 => "server2",
            Self::Server3 => "server3",
            Self::Ann => "ann",
            Self::Ben => "ben",
            Self::Cat => "cat",
        }
    }
}

impl fmt::Display for Who {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Defines each verb with its sentence, and the maxima of the numbers `N` and `M` in that. `A` and `B` are machines.
macro_rules! verbs {
    ($($verb:ident = $sentence:literal $(, $most:expr)*;)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum Verb {
            $($verb,)*
        }

        impl Verb {
            pub(crate) const ALL: &[Self] = &[$(Self::$verb,)*];

            pub(crate) const fn sentence(self) -> &'static str {
                match self {
                    $(Self::$verb => $sentence,)*
                }
            }

            const fn maxima(self) -> &'static [u64] {
                match self {
                    $(Self::$verb => &[$($most),*],)*
                }
            }
        }
    };
}

verbs! {
    // These five hold for the whole life, wherever they stand.
    Seed = "the seed is N", u64::MAX;
    Servers = "the team has N servers", 3;
    Room = "servers keep N mails for M hours", 4_096, 168;
    Owner = "A owns the group";
    Tab = "A is a tab";

    OrdinaryRouters = "all routers are ordinary";
    RoundTrip = "A has a round trip of N ms", 600;
    Rate = "A has N kbit/s", 1_000_000;
    Linking = "A needs N ms to dial and M ms to link", 7_500, 7_500;
    Loss = "A loses N packets in 1000", 100;
    CutOff = "A is cut off for N seconds", SECONDS;
    LateMail = "A gets the next mail N seconds late", 60;

    Start = "A starts";
    Stop = "A stops";
    Kill = "A is killed";
    PowerCut = "A loses power";
    RestartDuring = "A stops N ms into the next step for M ms", 10_000, 10_000;
    KillDuring = "A is killed N ms into the next step for M ms", 10_000, 10_000;
    BecomeLeaf = "A becomes a leaf";
    Wait = "N seconds pass", 3_600;
    Sleep = "all sleep for N hours", 30 * 24;
    Wake = "A wakes N times alone with readings for B", 400;
    Restore = "A is restored after an exchange with B";
    Revert = "A is reverted after an exchange with B";
    RepeatAfterRestore = "A is restored before B repeats a message";
    RepeatAfterRevert = "A is reverted before B repeats a message";
    CancelBeforeRestore = "A cancels all messages to B before the server is restored";
    SendBeforeRestore = "A sends B N bytes before the server is restored", BYTES;

    Send = "A sends B N bytes", BYTES;
    Queue = "A queues N bytes for B", BYTES;
    QueueByName = "A queues N bytes for the name of B and then for the account", BYTES;
    SendBriefly = "A sends B N bytes that expire in M seconds", BYTES, SECONDS;
    Invoice = "A sends B an invoice of N bytes", BYTES;
    Backlog = "A queues N readings for B", 100_000;
    SendToAll = "A sends everyone N bytes", BYTES;
    Repeat = "A repeats the last send to B";
    Cancel = "A cancels the last message to B";
    CancelAll = "A cancels all messages to B";
    Retry = "A retries the last message to B";
    RetryAll = "A retries all messages to B";
    Ask = "A asks B for N bytes", 1 << 20;
    Receive = "A receives for N ms", 60_000;
    Glance = "A reads without acknowledging";
    StayOnline = "A stays online";
    Job = "A runs a periodic job";

    Stream = "A streams N live messages to B", 10_000;
    RepeatFrames = "servers repeat live frames";

    Upload = "A uploads N bytes to a port of B", 1 << 30;

    RefuseInvoices = "A refuses invoices";
    AcceptInvoices = "A accepts invoices";
    LimitQueue = "A limits the receive queue to N bytes", BUDGET;
    LimitOutbox = "A limits the outbox to N bytes", BUDGET;
    Block = "A blocks B";
    Unblock = "A unblocks B";

    Post = "A posts N times", 1_000;
    ReadGroup = "A reads the group";
    Remove = "A is removed from the group";
    Invite = "A is invited to the group";
    Leave = "A leaves the group";

    Put = "A sets the key N", 1_000;
    Delete = "A deletes the key N", 1_000;
    Unlist = "A is removed from the table";
    Relist = "A is invited to the table";
    BackUpTable = "A backs up the table";
    RestoreTable = "A restores the table";
    Converge = "the table settles";

    Enter = "A enters the room";
    Exit = "A leaves the room";
    Watch = "the room settles";
    Broadcast = "A sends the room N live messages", 1_000;

    Rename = "A is renamed";
    Admit = "N guests join the team", 200;
    Expel = "A removes a guest";
    ListMembers = "A lists the members";
    Edit = "A makes change N to the directory", 1_000;
    ForgetEdits = "A gets its members back from before its last change";
}

/// One thing that a user does, or that happens to the team. A field that its sentence lacks has its default.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) verb: Verb,
    pub(crate) who: Who,
    pub(crate) other: Who,
    pub(crate) amounts: [u64; 2],
}

impl Step {
    pub(crate) fn new(verb: Verb, who: Who, other: Who, [first, second]: [u64; 2]) -> Self {
        let has = |slot| verb.sentence().split(' ').any(|word| word == slot);
        let most = |index: usize| verb.maxima().get(index).copied().unwrap_or(0);
        Self {
            verb,
            who: if has("A") { who } else { Who::default() },
            other: if has("B") { other } else { Who::default() },
            amounts: [first.min(most(0)), second.min(most(1))],
        }
    }

    /// Reads `text` as this verb's sentence, with numbers of any size.
    fn read(verb: Verb, text: &str) -> Option<Self> {
        let mut step = Self::new(verb, Who::default(), Who::default(), [0; 2]);
        let mut words = text.split_whitespace();
        let machine = |word| Who::all().find(|who| who.name() == word);
        for slot in verb.sentence().split(' ') {
            let word = words.next()?;
            match slot {
                "A" => step.who = machine(word)?,
                "B" => step.other = machine(word)?,
                "N" => step.amounts[0] = word.parse().ok()?,
                "M" => step.amounts[1] = word.parse().ok()?,
                _ if slot == word => {}
                _ => return None,
            }
        }
        words.next().is_none().then_some(step)
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [first, second] = self.amounts;
        for (index, slot) in self.verb.sentence().split(' ').enumerate() {
            if index > 0 {
                f.write_str(" ")?;
            }
            match slot {
                "A" => self.who.fmt(f),
                "B" => self.other.fmt(f),
                "N" => first.fmt(f),
                "M" => second.fmt(f),
                _ => f.write_str(slot),
            }?;
        }
        Ok(())
    }
}

impl FromStr for Step {
    type Err = ParseLifeError;

    fn from_str(text: &str) -> Result<Self, ParseLifeError> {
        let error = |remedy| ParseLifeError(format!("{text:?} is no step: {remedy}"));
        let Some(step) = Verb::ALL.iter().find_map(|&verb| Self::read(verb, text)) else {
            let sentences = Vec::from_iter(Verb::ALL.iter().map(|verb| verb.sentence()));
            let machines = Vec::from_iter(Who::all().map(Who::name));
            return Err(error(format!(
                "give one of these, with numbers for N and M, and one of {} for A and B: {}",
                machines.join(", "),
                sentences.join("; ")
            )));
        };
        let largest = Self::new(step.verb, step.who, step.other, step.amounts);
        if step != largest {
            return Err(error(format!("the most is \"{largest}\"")));
        }
        if step.who == step.other && step.verb.sentence().contains('B') {
            return Err(error("name two different machines".to_owned()));
        }
        Ok(step)
    }
}

/// Parses steps that are separated by semicolons or line breaks.
pub(crate) fn parse(text: &str) -> Result<Vec<Step>, ParseLifeError> {
    let sentences = text.split([';', '\n']).map(str::trim);
    let sentences = sentences.filter(|sentence| !sentence.is_empty());
    if sentences.clone().count() > STEPS_MAX {
        let words = format!("too many steps: give at most {STEPS_MAX}");
        return Err(ParseLifeError(words));
    }
    sentences.map(str::parse).collect()
}

/// The text is no list of steps.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ParseLifeError(String);

impl fmt::Display for ParseLifeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for ParseLifeError {}
