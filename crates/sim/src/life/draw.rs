//! Draws a life from a seed.
//!
//! Faults need several particular steps to meet, which a uniform choice among all verbs rarely achieves. So most seeds
//! take one pair of machines and a few related verbs. Sizes lie on both sides of the limits that apply to them.

mod absences;
mod tables;

use overlane_delivery::{BATCH_MAX, BODY_MAX_BYTES, PART_BYTES};
use overlane_relay::inbox::bounds::{COPIES_MAX, INBOX_MAILS};
use overlane_storage_native::disk::Seeded;

use super::steps::{Step, Verb, Who};

const PART: u64 = PART_BYTES as u64;

/// Up to this size, a body is mailed to a linked recipient too, and a fan-out needs no room.
const SMALL_BYTES: u64 = 4_096;

/// The backlog that a drain must not give up on.
const BACKLOG: u64 = 10_000;

/// The longest that a life sleeps in all. After a month, the owner of a group must renew its roster.
const SLEEP_MAX_HOURS: u64 = 20 * 24;

/// Verbs that belong together. The first of each is always among those of a seed.
const TOPICS: &[&[Verb]] = &[
    &[
        Verb::RefuseInvoices,
        Verb::Invoice,
        Verb::Invoice,
        Verb::AcceptInvoices,
    ],
    &[Verb::LimitQueue, Verb::Receive, Verb::Backlog, Verb::Block],
    &[Verb::Block, Verb::Unblock, Verb::Receive],
    &[
        Verb::Cancel,
        Verb::CancelAll,
        Verb::Repeat,
        Verb::Queue,
        Verb::SendToAll,
    ],
    &[
        Verb::SendBriefly,
        Verb::Sleep,
        Verb::Wait,
        Verb::Retry,
        Verb::RetryAll,
    ],
    &[Verb::Backlog, Verb::Job, Verb::LimitOutbox, Verb::CutOff],
    &[
        Verb::Post,
        Verb::ReadGroup,
        Verb::CutOff,
        Verb::Leave,
        Verb::Invite,
    ],
    &[
        Verb::Remove,
        Verb::CutOff,
        Verb::Post,
        Verb::Invite,
        Verb::ReadGroup,
    ],
    &[
        Verb::Admit,
        Verb::Expel,
        Verb::Rename,
        Verb::ListMembers,
        Verb::QueueByName,
        Verb::CutOff,
    ],
    &[
        Verb::Start,
        Verb::Stop,
        Verb::Kill,
        Verb::PowerCut,
        Verb::Wait,
    ],
    &[
        Verb::Receive,
        Verb::Glance,
        Verb::LateMail,
        Verb::StayOnline,
    ],
    &[
        Verb::Sleep,
        Verb::StayOnline,
        Verb::SendBriefly,
        Verb::Queue,
    ],
    &[
        Verb::RestartDuring,
        Verb::KillDuring,
        Verb::CancelBeforeRestore,
        Verb::CancelAll,
        Verb::Post,
    ],
    &[Verb::Ask, Verb::SendToAll, Verb::Queue, Verb::Start],
    &[
        Verb::Stream,
        Verb::RepeatFrames,
        Verb::Kill,
        Verb::CutOff,
        Verb::Block,
    ],
];

struct Draw {
    rng: Seeded,
    steps: Vec<Step>,
    sender: Who,
    recipient: Who,
    servers: u64,
    room: u64,
    /// The recipient's budget, if it is small.
    budget: Option<u64>,
    /// How many sends in a thousand are files.
    files: u64,
    slept_hours: u64,
}

pub(super) fn steps(seed: u64) -> Vec<Step> {
    let mut draw = Draw {
        rng: Seeded::new(seed ^ 0x11fe),
        steps: Vec::new(),
        sender: Who::Ann,
        recipient: Who::Ben,
        servers: 1,
        room: COPIES_MAX,
        budget: None,
        files: 0,
        slept_hours: 0,
    };
    draw.add(Verb::Seed, Who::Server, [seed, 0]);
    if draw.absence(seed) || draw.table(seed) {
        return draw.steps;
    }
    let is_wide = draw.permille(80);
    let mut verbs = Vec::new();
    for _ in 0..if is_wide { TOPICS.len() } else { 2 } {
        let topic = draw.any(TOPICS).unwrap_or_default();
        verbs.extend(topic.first());
        verbs.extend([draw.any(topic), draw.any(topic)].into_iter().flatten());
    }
    verbs.extend(vec![Verb::Send; verbs.len() / 3]);
    draw.setting(&verbs);
    for _ in 0..draw.logarithmic(6, if is_wide { 40 } else { 20 }) {
        if is_wide {
            draw.pair();
        }
        let verb = draw.any(&verbs).unwrap_or(Verb::Send);
        // Any operation may meet a restart, and those of the topic are timed to.
        if draw.permille(20) {
            let server = draw.server();
            draw.interrupt(server, 2_000);
        }
        draw.step(verb);
    }
    let before_ending = draw.steps.len();
    draw.ending(&verbs);
    draw.go_back();
    draw.meet();
    draw.repeat_between_leaves(seed);
    draw.upload(seed);
    draw.edit_directory(seed, before_ending);
    draw.steps
}

impl Draw {
    fn permille(&mut self, permille: u64) -> bool {
        self.rng.below(1_000) < permille
    }

    fn any<T: Copy>(&mut self, choices: &[T]) -> Option<T> {
        choices
            .get(self.rng.below(choices.len() as u64) as usize)
            .copied()
    }

    /// A number whose logarithm is about uniform.
    fn logarithmic(&mut self, low: u64, high: u64) -> u64 {
        let floor = low
            << self
                .rng
                .below(u64::from(high.div_ceil(low).next_power_of_two().ilog2()).max(1));
        floor
            + self
                .rng
                .below((2 * floor).min(high).saturating_sub(floor) + 1)
    }

    /// A number at a limit, just beyond it, or up to a third away from it.
    fn near(&mut self, limit: u64) -> u64 {
        match self.rng.below(4) {
            0 => limit,
            1 => limit + 1,
            2 => limit - self.rng.below(limit / 3 + 1),
            _ => limit + self.rng.below(limit / 3 + 1),
        }
    }

    fn add(&mut self, verb: Verb, who: Who, amounts: [u64; 2]) {
        let other = if who == self.recipient {
            self.sender
        } else {
            self.recipient
        };
        self.steps.push(Step::new(verb, who, other, amounts));
    }

    fn has(&self, verb: Verb, who: Who) -> bool {
        let mut steps = self.steps.iter();
        steps.any(|step| (step.verb, step.who) == (verb, who))
    }

    fn laptop(&mut self) -> Who {
        self.any(&Who::LAPTOPS).unwrap_or(Who::Ann)
    }

    fn server(&mut self) -> Who {
        let number = self.rng.below(self.servers) as usize;
        Who::SERVERS.get(number).copied().unwrap_or_default()
    }

    fn pair(&mut self) {
        self.sender = self.laptop();
        self.recipient = self.laptop();
        if self.recipient == self.sender {
            self.recipient = if self.sender == Who::Ben {
                Who::Ann
            } else {
                Who::Server
            };
        }
    }

    /// Mostly this machine, and now and then any laptop.
    fn mostly(&mut self, who: Who) -> Who {
        if self.permille(150) {
            self.laptop()
        } else {
            who
        }
    }

    fn setting(&mut self, verbs: &[Verb]) {
        if self.permille(400) {
            self.pair();
        }
        // A collector takes what a periodic job sends.
        if verbs.contains(&Verb::Backlog) && self.permille(400) {
            self.recipient = Who::Server;
        }
        if self.permille(300) {
            self.servers = 2 + self.rng.below(2);
            self.add(Verb::Servers, Who::Server, [self.servers, 0]);
        }
        let frees_room = verbs.contains(&Verb::Cancel) || verbs.contains(&Verb::SendBriefly);
        if self.permille(if frees_room { 700 } else { 400 }) {
            // A private overlay has the first, and the others make a full server cheap.
            self.room = self.any(&[INBOX_MAILS, 12, 16, 24]).unwrap_or(INBOX_MAILS);
            self.add(Verb::Room, Who::Server, [self.room, 24]);
        }
        let is_cramped = frees_room && self.room < INBOX_MAILS;
        let files = if is_cramped {
            [300, 800, 800]
        } else {
            [0, 100, 300]
        };
        self.files = self.any(&files).unwrap_or(0);
        if verbs.iter().any(|verb| super::group::VERBS.contains(verb)) && self.permille(650) {
            self.add(Verb::Owner, self.sender, [0; 2]);
        }
        if self.permille(500) {
            self.add(Verb::OrdinaryRouters, Who::Server, [0; 2]);
        }
        for who in [self.sender, self.recipient]
            .into_iter()
            .filter(|who| !who.is_server())
        {
            self.line(who);
        }
        // A first contact follows other rules than a conversation.
        if self.permille(600) {
            self.add(Verb::Start, self.recipient, [0; 2]);
            self.add(Verb::Send, self.sender, [100, 0]);
            if !self.recipient.is_server() && self.permille(800) {
                self.add(Verb::Stop, self.recipient, [0; 2]);
            }
        }
    }

    fn line(&mut self, who: Who) {
        if self.permille(120) {
            self.add(Verb::Tab, who, [0; 2]);
        }
        let round_trip_ms = self.logarithmic(40, 600);
        self.add(Verb::RoundTrip, who, [round_trip_ms, 0]);
        let is_tab = self.has(Verb::Tab, who);
        if self.permille(if is_tab { 400 } else { 120 }) {
            let kilobits = self.logarithmic(128, 8_000);
            self.add(Verb::Rate, who, [kilobits, 0]);
        }
        if self.permille(150) {
            let delays_ms = [(); 2].map(|()| self.rng.below(3) * self.rng.below(3_751));
            self.add(Verb::Linking, who, delays_ms);
        }
        if self.permille(100) {
            let losses = self.logarithmic(5, 40);
            self.add(Verb::Loss, who, [losses, 0]);
        }
    }

    fn bytes(&mut self) -> u64 {
        if let Some(budget) = self.budget.filter(|_| self.rng.below(3) == 0) {
            let share = 1 + self.rng.below(2);
            return self.near(budget / share);
        }
        if !self.permille(self.files) {
            return self.logarithmic(8, 1_000);
        }
        // A team's room holds two of the largest messages, so there the limit of the ring's inbox stands in for it.
        let room_bytes = self.room.min(INBOX_MAILS) * PART;
        match self.rng.below(40) {
            0 => BODY_MAX_BYTES as u64 + 1,
            1..8 => self.near(SMALL_BYTES),
            8..16 => self.near(PART),
            16 => self.near(room_bytes),
            17..28 if self.room <= INBOX_MAILS => room_bytes - self.rng.below(room_bytes / 4),
            28..36 if self.room <= INBOX_MAILS => self.near(room_bytes / 4),
            _ => self.logarithmic(PART, room_bytes / 8),
        }
    }

    fn sleep(&mut self) {
        // A downtime above an hour needs a link to count. Mail lasts a day or a week, and a message a week.
        let hours = match self.rng.below(6) {
            0 => self.near(24),
            1 => self.near(7 * 24),
            _ => self.logarithmic(1, 40),
        };
        if self.slept_hours + hours <= SLEEP_MAX_HOURS {
            self.slept_hours += hours;
            self.add(Verb::Sleep, Who::Server, [hours, 0]);
        }
    }

    fn step(&mut self, verb: Verb) {
        let (sender, recipient) = (self.mostly(self.sender), self.mostly(self.recipient));
        let anybody = self.any(&[sender, recipient]).unwrap_or(sender);
        let (who, amounts) = match verb {
            Verb::Sleep => return self.sleep(),
            // These have an effect only behind a send, or after an outage.
            Verb::Cancel | Verb::CancelAll if self.room < INBOX_MAILS && self.permille(500) => {
                return self.replace_file(verb);
            }
            Verb::Cancel | Verb::CancelAll | Verb::Repeat if self.permille(700) => {
                let is_fanout = verb == Verb::Cancel && self.permille(400);
                let send = if is_fanout {
                    Verb::SendToAll
                } else {
                    Verb::Send
                };
                let bytes = self.bytes();
                self.add(send, sender, [bytes, 0]);
                (sender, [0; 2])
            }
            Verb::Retry | Verb::RetryAll if self.permille(700) => {
                self.fail_a_send(sender);
                (sender, [0; 2])
            }
            Verb::RestartDuring | Verb::KillDuring => return self.interrupted_operation(),
            Verb::CancelBeforeRestore => {
                let file_bytes = self.file_bytes();
                self.add(Verb::Send, self.sender, [file_bytes, 0]);
                self.add(verb, self.sender, [0; 2]);
                return self.add(Verb::StayOnline, self.sender, [0; 2]);
            }
            Verb::RepeatFrames if self.permille(600) => return self.repeat_after_kill(),
            Verb::Stream => {
                if self.permille(600) {
                    self.add(Verb::Start, self.recipient, [0; 2]);
                    self.add(Verb::Start, sender, [0; 2]);
                }
                (sender, [self.logarithmic(1, 200), 0])
            }
            Verb::Job if self.permille(700) => return self.job_after_outage(),
            Verb::Stop | Verb::Kill | Verb::PowerCut
                if anybody.is_server() || self.permille(300) =>
            {
                return self.reboot_server(verb);
            }
            Verb::Send | Verb::Queue | Verb::Invoice | Verb::SendToAll => {
                (sender, [self.bytes(), 0])
            }
            Verb::QueueByName => (sender, [self.logarithmic(8, SMALL_BYTES), 0]),
            Verb::SendBriefly => (sender, [self.bytes(), self.logarithmic(2, 200_000)]),
            Verb::Backlog => (sender, [self.readings(), 0]),
            Verb::Ask => (
                anybody,
                [self.rng.below(3) * self.logarithmic(8, 2 * PART), 0],
            ),
            Verb::Receive => (
                recipient,
                [self.rng.below(5).min(1) * self.logarithmic(100, 3_000), 0],
            ),
            Verb::LateMail => (recipient, [self.logarithmic(1, 30), 0]),
            Verb::LimitQueue => {
                let budget = self.logarithmic(2 * PART, 10 * PART);
                self.budget = Some(budget);
                (recipient, [budget, 0])
            }
            Verb::LimitOutbox => (sender, [self.logarithmic(2 * PART, 30 * PART), 0]),
            Verb::CutOff => (sender, [self.logarithmic(2, 60), 0]),
            Verb::Wait => (sender, [self.logarithmic(1, 60), 0]),
            Verb::Post => (
                self.any(&[sender, sender, recipient, Who::Server])
                    .unwrap_or(sender),
                [self.count(), 0],
            ),
            Verb::Admit => (sender, [self.count(), 0]),
            Verb::Expel => (
                self.any(&[Who::Ann, Who::Server]).unwrap_or(Who::Ann),
                [0; 2],
            ),
            Verb::Remove | Verb::Invite | Verb::Leave | Verb::Rename => (self.laptop(), [0; 2]),
            Verb::Repeat
            | Verb::Cancel
            | Verb::CancelAll
            | Verb::Retry
            | Verb::RetryAll
            | Verb::Job => (sender, [0; 2]),
            Verb::Glance | Verb::RefuseInvoices | Verb::Block | Verb::Unblock => {
                (recipient, [0; 2])
            }
            _ => (anybody, [0; 2]),
        };
        self.add(verb, who, amounts);
    }

    /// Mostly one or two, and rarely more than a page of posts or a roster that is sent unasked.
    fn count(&mut self) -> u64 {
        if self.permille(80) {
            self.logarithmic(30, 200)
        } else {
            1 + self.rng.below(2)
        }
    }

    fn readings(&mut self) -> u64 {
        match self.rng.below(12) {
            0 => self.near(BATCH_MAX as u64),
            1 | 2 => self.near(BACKLOG),
            _ => self.logarithmic(2, 2_000),
        }
    }

    /// A file that fills the server is cancelled, and the next message needs its room.
    fn replace_file(&mut self, cancel: Verb) {
        let file_bytes = self.room * PART - 1 - self.rng.below(PART);
        self.add(Verb::Send, self.sender, [file_bytes, 0]);
        self.add(cancel, self.sender, [0; 2]);
        let bytes = self.logarithmic(8, 2 * PART);
        self.add(Verb::Send, self.sender, [bytes, 0]);
    }

    /// A message expires or is cancelled, unless its recipient is online.
    fn fail_a_send(&mut self, sender: Who) {
        let bytes = self.bytes();
        if self.permille(500) {
            self.add(Verb::SendBriefly, sender, [bytes, 2]);
            self.add(Verb::Wait, sender, [20, 0]);
        } else {
            self.add(Verb::Queue, sender, [bytes, 0]);
            self.add(Verb::Cancel, sender, [0; 2]);
        }
    }

    /// One end of a stream is killed and returns, and then meets the frames of its earlier run.
    fn repeat_after_kill(&mut self) {
        let ends = [self.recipient, self.sender];
        for end in ends {
            self.add(Verb::Start, end, [0; 2]);
        }
        self.step(Verb::Stream);
        let killed = self.any(&ends).unwrap_or(self.recipient);
        self.add(Verb::Kill, killed, [0; 2]);
        self.add(Verb::Start, killed, [0; 2]);
        self.add(Verb::Wait, killed, [3, 0]);
        self.add(Verb::RepeatFrames, killed, [0; 2]);
        self.step(Verb::Stream);
    }

    fn job_after_outage(&mut self) {
        self.add(Verb::CutOff, self.sender, [10, 0]);
        let (verb, amount) = if self.permille(500) {
            (Verb::Backlog, self.readings())
        } else {
            (Verb::Queue, self.bytes())
        };
        self.add(verb, self.sender, [amount, 0]);
        self.add(Verb::Wait, self.sender, [12, 0]);
        self.add(Verb::Job, self.sender, [0; 2]);
    }

    /// The size of a file that takes several rounds to upload, and that a server has room for.
    fn file_bytes(&mut self) -> u64 {
        let parts = self.room.min(INBOX_MAILS / 2) - 4;
        self.logarithmic(4 * PART, parts * PART)
    }

    /// A machine stops or is killed within this time of the next step, and returns.
    fn interrupt(&mut self, who: Who, within_ms: u64) {
        let verb = self.any(&[Verb::RestartDuring, Verb::KillDuring]);
        let times_ms = [self.rng.below(within_ms), self.logarithmic(100, 5_000)];
        self.add(verb.unwrap_or(Verb::KillDuring), who, times_ms);
    }

    /// A server restarts during an upload or a download of mail, or a host during an exchange of posts.
    fn interrupted_operation(&mut self) {
        let (sender, recipient) = (self.sender, self.recipient);
        let server = if self.permille(700) {
            Who::Server
        } else {
            self.server()
        };
        let file_bytes = self.file_bytes();
        match self.rng.below(6) {
            0..3 => {
                // With the link open, the step begins with the upload itself.
                self.add(Verb::Start, sender, [0; 2]);
                self.add(Verb::Wait, sender, [4, 0]);
                self.interrupt(server, 1_500);
                self.add(Verb::Send, sender, [file_bytes, 0]);
                if self.permille(600) {
                    self.add(Verb::CancelAll, sender, [0; 2]);
                    self.add(Verb::StayOnline, sender, [0; 2]);
                }
            }
            3 => {
                self.add(Verb::Send, sender, [file_bytes, 0]);
                self.interrupt(server, 2_500);
                self.add(Verb::StayOnline, recipient, [0; 2]);
            }
            _ => {
                let is_owner = self.has(Verb::Owner, sender) && self.permille(600);
                let host = if is_owner { sender } else { Who::Server };
                self.add(Verb::Start, host, [0; 2]);
                let posts = self.count();
                self.interrupt(host, 2_500);
                self.add(Verb::Post, recipient, [posts, 0]);
                self.interrupt(host, 2_500);
                self.add(Verb::ReadGroup, Who::Cat, [0; 2]);
            }
        }
    }

    /// A server goes down, and returns at once or after the next send.
    fn reboot_server(&mut self, verb: Verb) {
        let server = self.server();
        self.add(verb, server, [0; 2]);
        if self.permille(400) {
            self.step(Verb::Send);
        }
        self.add(Verb::Start, server, [0; 2]);
    }

    /// Some lives end with a meeting in the group's room, on the lines that they have drawn.
    fn meet(&mut self) {
        if !self.permille(120) {
            return;
        }
        for who in [self.recipient, self.sender] {
            self.add(Verb::Enter, who, [0; 2]);
        }
        for _ in 0..self.logarithmic(2, 6) {
            let (laptop, server) = (self.laptop(), self.server());
            let end = self.any(&[Verb::Stop, Verb::Kill]).unwrap_or(Verb::Kill);
            let amounts = [self.logarithmic(2, 40), 0];
            match self.rng.below(9) {
                0 => self.add(Verb::Exit, laptop, amounts),
                1 => self.add(end, laptop, amounts),
                2 => self.add(Verb::CutOff, laptop, amounts),
                3 => self.add(Verb::Remove, laptop, amounts),
                4 => {
                    self.add(end, server, amounts);
                    self.add(Verb::Start, server, amounts);
                }
                5 | 6 => self.add(Verb::Broadcast, laptop, amounts),
                _ => self.add(Verb::Enter, laptop, amounts),
            }
        }
        self.add(Verb::Watch, self.sender, [0; 2]);
        self.add(Verb::Broadcast, self.sender, [5, 0]);
    }

    /// In some lives, a laptop of the pair goes back in time before one of the steps.
    fn go_back(&mut self) {
        if !self.permille(300) {
            return;
        }
        let verb = self.any(&[Verb::Restore, Verb::Revert]);
        let ends = [self.sender, self.recipient];
        let laptop = self.any(&ends).filter(|who| !who.is_server());
        let position = 1 + self.rng.below(self.steps.len() as u64) as usize;
        self.add(
            verb.unwrap_or(Verb::Revert),
            laptop.unwrap_or(self.sender),
            [0; 2],
        );
        if let Some(later) = self.steps.get_mut(position..) {
            later.rotate_right(1);
        }
    }

    /// In some lives, both administrators change the directory before one of the first `count` steps, and Ann is
    /// restored in between.
    fn edit_directory(&mut self, seed: u64, count: usize) {
        self.rng = Seeded::new(seed ^ 0xd12);
        if !self.permille(300) {
            return;
        }
        let position = self.rng.below(count as u64 + 1) as usize;
        let later = self.steps.split_off(position);
        for _ in 0..3 + self.rng.below(8) {
            let who = self.any(&[Who::Ann, Who::Server]).unwrap_or(Who::Ann);
            let choice = 1 + self.rng.below(12);
            self.add(Verb::Edit, who, [choice, 0]);
            if self.permille(200) {
                self.add(Verb::ForgetEdits, Who::Ann, [0; 2]);
            }
        }
        self.steps.extend(later);
    }

    /// Some lives without a meeting end with a repeat between two leaves, whose destination has gone back in time.
    fn repeat_between_leaves(&mut self, seed: u64) {
        // With a stream of its own, this draw and the earlier steps of a seed do not depend on each other.
        self.rng = Seeded::new(seed ^ 0x1eaf);
        if self.has(Verb::Watch, Who::default()) || !self.permille(300) {
            return;
        }
        if self.recipient.is_server() {
            self.recipient = if self.sender == Who::Ben {
                Who::Ann
            } else {
                Who::Ben
            };
        }
        for who in [self.sender, self.recipient] {
            self.add(Verb::BecomeLeaf, who, [0; 2]);
        }
        let verb = self.any(&[Verb::RepeatAfterRestore, Verb::RepeatAfterRevert]);
        let destination = self.any(&[self.sender, self.recipient]);
        self.add(
            verb.unwrap_or(Verb::RepeatAfterRevert),
            destination.unwrap_or(self.recipient),
            [0; 2],
        );
    }

    /// Some lives end with a byte stream on the lines that they have drawn, during which a machine may restart.
    fn upload(&mut self, seed: u64) {
        // With a generator of its own, this draw and the earlier steps of a seed do not depend on each other.
        self.rng = Seeded::new(seed ^ 0x5712);
        if !self.permille(150) {
            return;
        }
        for who in [self.recipient, self.sender] {
            self.add(Verb::Start, who, [0; 2]);
        }
        if self.permille(500) {
            let machines = [self.sender, self.recipient, self.server()];
            let interrupted = self.any(&machines).unwrap_or(self.sender);
            self.interrupt(interrupted, 5_000);
        }
        let bytes = self.logarithmic(1, 400_000);
        self.add(Verb::Upload, self.sender, [bytes, 0]);
    }

    /// Nothing heals. The lines stay as they are, and the two laptops never meet again: first the recipient is alone
    /// with the servers or one of them, and then the sender.
    fn ending(&mut self, verbs: &[Verb]) {
        let (sender, recipient) = (self.sender, self.recipient);
        let has = |verb| verbs.contains(&verb);
        if has(Verb::Backlog) || self.permille(200) {
            self.step(Verb::Job);
        }
        for who in Who::LAPTOPS {
            if self.has(Verb::Start, who) {
                self.add(Verb::Stop, who, [0; 2]);
            }
        }
        if self.servers > 1 && self.permille(400) {
            self.add(Verb::Wait, Who::Server, [61, 0]);
            let core = self.server();
            for server in Who::SERVERS.into_iter().take(self.servers as usize) {
                if server != core {
                    self.add(Verb::PowerCut, server, [0; 2]);
                }
            }
        }
        if self.permille(300) {
            self.sleep();
        }
        if self.permille(400) {
            let idle_ms = self.logarithmic(100, 2_000);
            self.add(Verb::Receive, recipient, [idle_ms, 0]);
        }
        self.add(Verb::StayOnline, recipient, [0; 2]);
        if has(Verb::Post) || has(Verb::Remove) {
            self.add(Verb::Post, Who::Server, [1, 0]);
            for who in Who::LAPTOPS.into_iter().filter(|&who| who != sender) {
                self.add(Verb::ReadGroup, who, [0; 2]);
            }
        }
        if has(Verb::Admit) {
            self.add(Verb::ListMembers, Who::Cat, [0; 2]);
        }
        if self.permille(500) {
            self.sleep();
        }
        self.add(Verb::StayOnline, sender, [0; 2]);
    }
}
