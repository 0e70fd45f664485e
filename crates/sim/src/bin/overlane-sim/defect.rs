//! The values of `--broken`.

use std::str::FromStr;

use overlane_sim::{
    Broken, BrokenAccess, BrokenDelivery, BrokenLife, BrokenRetention, BrokenTurnover,
};

use crate::args::Args;

/// A deliberate bug, by the scenario that shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Defect {
    Network(Broken),
    PlainChord,
    UntestedServers,
    EagerRetransmission,
    Delivery(BrokenDelivery),
    Retention(BrokenRetention),
    Access(BrokenAccess),
    Turnover(BrokenTurnover),
    Life(BrokenLife),
}

impl Defect {
    fn all() -> Vec<Self> {
        let mut all = Vec::from_iter(Broken::ALL.iter().copied().map(Self::Network));
        all.extend([
            Self::PlainChord,
            Self::UntestedServers,
            Self::EagerRetransmission,
        ]);
        all.extend(BrokenDelivery::ALL.iter().copied().map(Self::Delivery));
        all.extend(BrokenRetention::ALL.iter().copied().map(Self::Retention));
        all.extend(BrokenAccess::ALL.iter().copied().map(Self::Access));
        all.extend(BrokenTurnover::ALL.iter().copied().map(Self::Turnover));
        all.extend(BrokenLife::ALL.iter().copied().map(Self::Life));
        all
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Network(broken) => broken.name(),
            Self::PlainChord => "plain-chord",
            Self::UntestedServers => "untested-servers",
            Self::EagerRetransmission => "eager-retransmission",
            Self::Delivery(broken) => broken.name(),
            Self::Retention(broken) => broken.name(),
            Self::Access(broken) => broken.name(),
            Self::Turnover(broken) => broken.name(),
            Self::Life(broken) => broken.name(),
        }
    }

    /// The flag of the scenario that shows it, if the arguments lack that.
    pub(crate) const fn missing_flag(self, args: &Args) -> Option<&'static str> {
        match self {
            Self::PlainChord | Self::UntestedServers if !args.internet => Some("--internet"),
            Self::EagerRetransmission if !args.slow_relays => Some("--slow-relays"),
            Self::Delivery(_) if args.deliveries == 0 => Some("--deliveries"),
            Self::Retention(_) if !args.tiny_limits => Some("--tiny-limits"),
            Self::Access(_) if !args.access => Some("--access"),
            Self::Turnover(_) if !args.turnover => Some("--turnover"),
            Self::Life(BrokenLife::HastyRuns) if args.short_runs => None,
            Self::Life(_) if !args.life => Some("--life"),
            _ => None,
        }
    }
}

impl FromStr for Defect {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let all = Self::all();
        let found = all.iter().find(|defect| defect.name() == name);
        found.copied().ok_or_else(|| {
            let names = Vec::from_iter(all.iter().map(|defect| defect.name()));
            format!("give one of {}", names.join(", "))
        })
    }
}
