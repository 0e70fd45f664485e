//! A type-level proof that a value passed verification.

use crate::ids::NetworkId;
use crate::wire::cbor::{Encode, Writer};
use std::ops::Deref;

/// The inputs that every verification needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VerifyContext {
    /// The network this node is on.
    pub network: NetworkId,
    /// The time to verify at, in milliseconds of Unix time.
    pub now_ms: u64,
}

pub(crate) mod sealed {
    /// Prevents other crates from defining checks.
    pub trait Sealed {}
}

/// A value that can be verified.
pub trait Checked: Sized + sealed::Sealed {
    /// The inputs of the check.
    type Context<'c>;
    /// The facts that a successful check establishes.
    type Facts;
    /// The error of a failed check.
    type Error;

    /// Checks the value's validity period, its network and every signature in it.
    ///
    /// # Errors
    /// The first check that fails.
    fn check(&self, context: Self::Context<'_>) -> Result<Self::Facts, Self::Error>;
}

/// A value that passed its checks, with the facts that they established. It can only be constructed
/// by running them; see [`Verified::verify`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verified<T: Checked> {
    value: T,
    facts: T::Facts,
}

impl<T: Checked> Verified<T> {
    /// Checks `value`.
    ///
    /// # Errors
    /// Those of the value's own checks.
    pub fn verify(value: T, context: T::Context<'_>) -> Result<Self, T::Error> {
        Self::verify_by(value, |value| value.check(context))
    }

    /// `check` must be the value's own whole check; only its signature verifier may differ.
    pub(crate) fn verify_by(
        value: T,
        check: impl FnOnce(&T) -> Result<T::Facts, T::Error>,
    ) -> Result<Self, T::Error> {
        let facts = check(&value)?;
        Ok(Self { value, facts })
    }

    /// The facts that the checks established.
    pub fn facts(&self) -> &T::Facts {
        &self.facts
    }

    /// Mutable access to the facts, to record what is learnt after verification.
    pub(crate) fn facts_mut(&mut self) -> &mut T::Facts {
        &mut self.facts
    }

    /// Unwraps the value, discarding the proof.
    pub fn into_inner(self) -> T {
        self.value
    }
}

impl<T: Checked> Deref for Verified<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

/// Encodes only the value, because local verification proves nothing to another node.
impl<T: Checked + Encode> Encode for Verified<T> {
    fn encode(&self, writer: &mut Writer) {
        self.value.encode(writer);
    }
}
