//! The API's names for the protocol's fault categories and traffic classes.

use std::fmt;
use std::str::FromStr;

use overlane_core::{Class, Fault};
use serde::{Deserialize, Serialize};

/// The category of an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum FaultName {
    /// The peer violated the protocol.
    PeerMisbehaved,
    /// A limit or a policy refuses the operation for now.
    RefusedByBound,
    /// The refusal is final, so a retry cannot help.
    Rejected,
    /// A store failed and refuses further operations.
    StoreFailedClosed,
    /// The request is invalid.
    Usage,
    /// The peer is unreachable.
    Unreachable,
}

impl From<Fault> for FaultName {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::PeerMisbehaved => Self::PeerMisbehaved,
            Fault::RefusedByBound => Self::RefusedByBound,
            Fault::Rejected => Self::Rejected,
            Fault::StoreFailedClosed => Self::StoreFailedClosed,
            Fault::Usage => Self::Usage,
            Fault::Unreachable => Self::Unreachable,
        }
    }
}

impl From<FaultName> for Fault {
    fn from(name: FaultName) -> Self {
        match name {
            FaultName::PeerMisbehaved => Self::PeerMisbehaved,
            FaultName::RefusedByBound => Self::RefusedByBound,
            FaultName::Rejected => Self::Rejected,
            FaultName::StoreFailedClosed => Self::StoreFailedClosed,
            FaultName::Usage => Self::Usage,
            FaultName::Unreachable => Self::Unreachable,
        }
    }
}

/// A traffic class.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ClassName {
    /// Ring maintenance.
    Control,
    /// Replication of stored data.
    Storage,
    /// The lane of live messages.
    E2e,
    /// Application messages.
    #[default]
    Application,
}

impl fmt::Display for ClassName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(Class::from(*self).name())
    }
}

impl FromStr for ClassName {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let class = Class::ALL.into_iter().find(|class| class.name() == name);
        class
            .map(Self::from)
            .ok_or_else(|| format!("unknown traffic class \"{name}\""))
    }
}

impl From<ClassName> for Class {
    fn from(name: ClassName) -> Self {
        match name {
            ClassName::Control => Self::Control,
            ClassName::Storage => Self::Storage,
            ClassName::E2e => Self::E2e,
            ClassName::Application => Self::Application,
        }
    }
}

impl From<Class> for ClassName {
    fn from(class: Class) -> Self {
        match class {
            Class::Control => Self::Control,
            Class::Storage => Self::Storage,
            Class::E2e => Self::E2e,
            Class::Application => Self::Application,
        }
    }
}
