//! Lives that consist of one long absence. Each needs more steps in a particular order than the topics would draw.

use overlane_storage_native::disk::Seeded;

use super::{Draw, PART};
use crate::life::steps::{Verb, Who};

const HOUR_SECONDS: u64 = 3_600;

impl Draw {
    /// Draws the whole life of some seeds, and returns whether this is one.
    pub(super) fn absence(&mut self, seed: u64) -> bool {
        // With a stream of its own, this choice leaves the lives of the other seeds as they are.
        let draw: fn(&mut Self) = match Seeded::new(seed ^ 0xab5e).below(100) {
            0..6 => Self::holiday,
            6..9 => Self::turns,
            9..11 => Self::wakes,
            _ => return false,
        };
        if self.permille(400) {
            self.servers = 2 + self.rng.below(2);
            self.add(Verb::Servers, Who::Server, [self.servers, 0]);
        }
        if self.permille(700) {
            self.add(Verb::OrdinaryRouters, Who::Server, [0; 2]);
        }
        self.line(self.sender);
        self.line(self.recipient);
        // A first contact follows other rules than a conversation.
        if self.permille(600) {
            self.add(Verb::Start, self.recipient, [0; 2]);
            self.add(Verb::Send, self.sender, [100, 0]);
            self.add(Verb::Stop, self.recipient, [0; 2]);
        }
        draw(self);
        true
    }

    /// The recipient is away for longer than mail lasts, and returns to one server that has lost power. The sender has
    /// written three times, and returns after most of her messages have expired.
    fn holiday(&mut self) {
        self.room = self.any(&[24, 64]).unwrap_or(64);
        self.add(Verb::Room, Who::Server, [self.room, 24]);
        for _ in 0..3 {
            self.pause();
            self.visit();
        }
        if self.permille(500) {
            // Another sender has more mail than the servers have room for.
            self.add(Verb::Start, Who::Cat, [0; 2]);
            self.add(Verb::Send, Who::Cat, [self.room / 2 * PART, 0]);
            for _ in 0..self.room / 2 {
                self.add(Verb::Send, Who::Cat, [100, 0]);
            }
            self.add(Verb::Stop, Who::Cat, [0; 2]);
        }
        self.add(Verb::Wait, Who::Server, [61, 0]);
        self.pause();
        let servers = Vec::from_iter(Who::SERVERS.into_iter().take(self.servers as usize));
        for &server in &servers {
            self.add(Verb::PowerCut, server, [0; 2]);
        }
        let survivor = self.server();
        self.add(Verb::Start, survivor, [0; 2]);
        if self.permille(600) {
            let late_seconds = self.logarithmic(5, 30);
            self.add(Verb::LateMail, self.recipient, [late_seconds, 0]);
        }
        self.add(Verb::StayOnline, self.recipient, [0; 2]);
        for &server in &servers {
            self.add(Verb::Start, server, [0; 2]);
        }
        self.add(Verb::Wait, Who::Server, [61, 0]);
        self.add(Verb::StayOnline, self.recipient, [0; 2]);
        self.pause();
        self.add(Verb::StayOnline, self.sender, [0; 2]);
    }

    /// Mail of a day outlasts one such pause, but not two.
    fn pause(&mut self) {
        let hours = 13 + self.rng.below(10);
        self.add(Verb::Sleep, Who::Server, [hours, 0]);
    }

    /// The sender writes while her server may be down or lose its mail, and leaves once she is told that she may.
    fn visit(&mut self) {
        let is_server_down = self.permille(400);
        if is_server_down {
            self.add(Verb::PowerCut, Who::Server, [0; 2]);
        }
        self.add(Verb::Start, self.sender, [0; 2]);
        for _ in 0..self.rng.below(3) {
            let most_bytes = if self.permille(300) { 3 * PART } else { 300 };
            let bytes = 1 + self.rng.below(most_bytes);
            let hours = self.any(&[1, 24, 24, 24, 7 * 24]).unwrap_or(24);
            self.add(
                Verb::SendBriefly,
                self.sender,
                [bytes, hours * HOUR_SECONDS],
            );
        }
        if is_server_down {
            self.add(Verb::Start, Who::Server, [0; 2]);
        }
        // A server's promise for this message covers all before it.
        if self.permille(400) {
            self.add(Verb::SendBeforeRestore, self.sender, [100, 0]);
        } else {
            self.add(Verb::SendBriefly, self.sender, [100, 24 * HOUR_SECONDS]);
        }
        self.add(Verb::Stop, self.sender, [0; 2]);
    }

    /// The two laptops are never online together, and a break may outlast their mail.
    fn turns(&mut self) {
        self.add(Verb::Room, Who::Server, [64, 24]);
        if self.permille(300) {
            let restored = self.any(&[self.sender, self.recipient]);
            self.add(Verb::Restore, restored.unwrap_or(self.recipient), [0; 2]);
        }
        for _ in 0..=self.rng.below(3) {
            let bytes = self.logarithmic(8, 2_000);
            self.add(Verb::Send, self.sender, [bytes, 0]);
        }
        if self.permille(600) {
            // One message expires during the break. The next promise requires that the others are mailed again.
            self.add(Verb::SendBriefly, self.sender, [100, 24 * HOUR_SECONDS]);
            self.add(Verb::Sleep, Who::Server, [48, 0]);
            self.add(Verb::StayOnline, self.sender, [0; 2]);
            self.add(Verb::Send, self.sender, [100, 0]);
        }
        if self.permille(600) {
            self.add(Verb::Receive, self.recipient, [100, 0]);
        }
        self.add(Verb::StayOnline, self.recipient, [0; 2]);
        self.add(Verb::StayOnline, self.sender, [0; 2]);
    }

    /// The sender wakes alone for up to two weeks, and its readings then arrive or expire by their real age.
    fn wakes(&mut self) {
        let wakes = self.logarithmic(40, 300);
        self.add(Verb::Wake, self.sender, [wakes, 0]);
        self.add(Verb::Send, self.sender, [100, 0]);
        self.add(Verb::StayOnline, self.recipient, [0; 2]);
        self.add(Verb::StayOnline, self.sender, [0; 2]);
    }
}
