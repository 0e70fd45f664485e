//! The configuration of a simulation: size, seed, faults and injected defects.

use super::names::{Acts, Broken, Faults, Topology};

/// Maximum number of nodes.
pub const NODES_MAX: usize = 4_096;

/// Maximum length of a run in simulated minutes: a week.
pub const MINUTES_MAX: u64 = 7 * 24 * 60;

/// Maximum messages per node and simulated minute.
pub const MESSAGES_PER_MINUTE_MAX: u64 = 60_000;

/// Maximum mails per node and simulated minute.
pub const MAILS_PER_MINUTE_MAX: u64 = 600;

/// Maximum number of groups.
pub const GROUPS_MAX: usize = 64;

/// Maximum reference operations per node and simulated minute.
pub const REFERENCES_PER_MINUTE_MAX: u64 = 600;

/// One node in this many is hostile, if hostile acts are enabled.
pub const HOSTILE_ONE_IN: usize = 8;

/// The configuration of a simulation. Equal configurations give byte-identical runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SimConfig {
    /// How many nodes, from 2 to [`NODES_MAX`].
    pub nodes: usize,
    /// The length of the fault phase in simulated minutes, up to [`MINUTES_MAX`]. Healing and the
    /// liveness checks follow it.
    pub minutes: u64,
    /// The seed of all randomness.
    pub seed: u64,
    /// How nodes link to each other.
    pub topology: Topology,
    /// The faults to inject.
    pub faults: Faults,
    /// The misbehaviour of hostile nodes. Unless this is empty, one node in [`HOSTILE_ONE_IN`] violates
    /// the protocol during the fault phase, and behaves correctly afterwards.
    pub hostile: Acts,
    /// Messages that each node's application sends in a simulated minute, on average.
    pub messages_per_minute: u64,
    /// Mean mails per node and simulated minute, mostly to offline nodes. Needs the ring topology. Zero
    /// disables the mail stores.
    pub mails_per_minute: u64,
    /// The number of groups. Needs a ring of at least four nodes. Zero disables the group stores.
    pub groups: usize,
    /// Mean reference operations (share, fetch, call, release, revoke) per node and simulated minute.
    /// Needs the ring topology. Zero disables the reference stores.
    pub references_per_minute: u64,
    /// A deliberate defect that the checkers must find.
    pub broken: Option<Broken>,
}

impl Default for SimConfig {
    fn default() -> Self {
        Self {
            nodes: 16,
            minutes: 10,
            seed: 1,
            topology: Topology::Ring,
            faults: Faults::all(),
            hostile: Acts::none(),
            messages_per_minute: 30,
            mails_per_minute: 2,
            groups: 2,
            references_per_minute: 1,
            broken: None,
        }
    }
}

/// A configuration that cannot be run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// The number of nodes is out of range.
    #[error("{nodes} nodes: give 2 to {NODES_MAX}")]
    Nodes {
        /// The requested value.
        nodes: usize,
    },
    /// The duration is out of range.
    #[error("{minutes} minutes: give 1 to {MINUTES_MAX}")]
    Minutes {
        /// The requested value.
        minutes: u64,
    },
    /// The message rate is too high.
    #[error("{messages} messages a minute: give at most {MESSAGES_PER_MINUTE_MAX}")]
    Messages {
        /// The requested value.
        messages: u64,
    },
    /// The mail rate is too high.
    #[error("{mails} mails a minute: give at most {MAILS_PER_MINUTE_MAX}")]
    Mails {
        /// The requested value.
        mails: u64,
    },
    /// There are too many groups.
    #[error("{groups} groups: give at most {GROUPS_MAX}")]
    Groups {
        /// The requested value.
        groups: usize,
    },
    /// The rate of reference operations is too high.
    #[error("{references} references a minute: give at most {REFERENCES_PER_MINUTE_MAX}")]
    References {
        /// The requested value.
        references: u64,
    },
}

impl SimConfig {
    /// Validates the configuration.
    ///
    /// # Errors
    /// The first value that is out of range.
    pub fn check(&self) -> Result<(), ConfigError> {
        let (nodes, minutes, messages) = (self.nodes, self.minutes, self.messages_per_minute);
        if !(2..=NODES_MAX).contains(&nodes) {
            return Err(ConfigError::Nodes { nodes });
        }
        if !(1..=MINUTES_MAX).contains(&minutes) {
            return Err(ConfigError::Minutes { minutes });
        }
        if messages > MESSAGES_PER_MINUTE_MAX {
            return Err(ConfigError::Messages { messages });
        }
        let mails = self.mails_per_minute;
        if mails > MAILS_PER_MINUTE_MAX {
            return Err(ConfigError::Mails { mails });
        }
        let groups = self.groups;
        if groups > GROUPS_MAX {
            return Err(ConfigError::Groups { groups });
        }
        let references = self.references_per_minute;
        if references > REFERENCES_PER_MINUTE_MAX {
            return Err(ConfigError::References { references });
        }
        Ok(())
    }

    /// Whether nodes hold mail for each other.
    pub fn has_mail(&self) -> bool {
        self.mails_per_minute > 0 && self.topology == Topology::Ring
    }

    /// Whether nodes store groups.
    pub fn has_groups(&self) -> bool {
        self.groups > 0 && self.topology == Topology::Ring
    }

    /// Whether nodes share references.
    pub fn has_references(&self) -> bool {
        self.references_per_minute > 0 && self.topology == Topology::Ring
    }

    /// Whether storage workers exchange periodic background traffic.
    pub(super) fn has_storage_workers(&self) -> bool {
        self.has_mail() || self.has_groups() || self.has_references()
    }

    /// The command that reproduces this run.
    pub fn command(&self) -> String {
        let Self {
            nodes,
            minutes,
            seed,
            topology,
            faults,
            hostile,
            messages_per_minute,
            mails_per_minute,
            groups,
            references_per_minute,
            broken,
        } = self;
        let mut command = format!(
            "overlane-sim --nodes {nodes} --minutes {minutes} --seed {seed} --faults {faults} \
             --messages {messages_per_minute} --mails {mails_per_minute} \
             --groups {groups} --references {references_per_minute}"
        );
        if *topology != Topology::Ring {
            command += &format!(" --topology {topology}");
        }
        if *hostile != Acts::none() {
            command += &format!(" --hostile {hostile}");
        }
        if let Some(broken) = broken {
            command += &format!(" --broken {broken}");
        }
        command
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_are_typed_as_they_are_shown() {
        for faults in [Faults::all(), Faults::none(), "loss,churn".parse().unwrap()] {
            assert_eq!(faults.to_string().parse(), Ok(faults));
        }
        let some: Faults = "partition,churn,loss".parse().unwrap();
        assert_eq!(some.to_string(), "churn,loss,partition");
        let unknown = "churn,rain".parse::<Faults>().unwrap_err();
        assert!(
            unknown
                .to_string()
                .starts_with("\"rain\" is no fault: give one of churn, ")
        );
    }

    #[test]
    fn an_invalid_configuration_is_refused_with_its_limits() {
        let with = |change: fn(&mut SimConfig)| {
            let mut config = SimConfig::default();
            change(&mut config);
            config.check()
        };
        assert_eq!(with(|_| ()), Ok(()));
        assert_eq!(
            with(|it| it.nodes = 1),
            Err(ConfigError::Nodes { nodes: 1 })
        );
        assert!(with(|it| it.nodes = NODES_MAX + 1).is_err());
        assert!(with(|it| it.minutes = 0).is_err());
        assert!(with(|it| it.minutes = MINUTES_MAX + 1).is_err());
        assert!(with(|it| it.messages_per_minute = MESSAGES_PER_MINUTE_MAX + 1).is_err());
        assert!(with(|it| it.mails_per_minute = MAILS_PER_MINUTE_MAX + 1).is_err());
        assert!(with(|it| it.groups = GROUPS_MAX + 1).is_err());
        assert!(with(|it| it.references_per_minute = REFERENCES_PER_MINUTE_MAX + 1).is_err());
    }
}
