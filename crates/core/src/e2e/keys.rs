//! One Noise handshake and the keys that it yields.

use snow::{HandshakeState, StatelessTransportState};
use zeroize::Zeroizing;

use super::SessionRefusal;
use super::noise::{self, FIRST_BYTES, SECOND_BYTES, TAG_BYTES};
use crate::identity::transcript;
use crate::ids::{Did, NetworkId};
use crate::seal::{SealingKey, SealingSecret};
use crate::wire::cbor::{Encode, Writer};

/// The initiator's handshake message.
pub type First = [u8; FIRST_BYTES];

/// The responder's handshake message.
pub type Second = [u8; SECOND_BYTES];

/// What both ends of a handshake must agree on.
#[derive(Debug, Clone, Copy)]
pub struct Prologue {
    /// The hash context, which separates the uses of sessions.
    pub context: &'static str,
    /// The network.
    pub network: NetworkId,
    /// The node that begins the handshake.
    pub initiator: Did,
    /// The node that answers it.
    pub responder: Did,
}

impl Prologue {
    fn hash(&self) -> [u8; 32] {
        transcript(self.context, self)
    }
}

impl Encode for Prologue {
    fn encode(&self, writer: &mut Writer) {
        writer
            .array(3)
            .value(&self.network)
            .value(&self.initiator)
            .value(&self.responder);
    }
}

/// A handshake that this node has begun.
#[derive(Debug)]
pub struct Handshake {
    state: Box<HandshakeState>,
    first: First,
}

impl Handshake {
    /// Begins a handshake with the owner of `key`. `ephemeral` must be fresh random bytes.
    ///
    /// Returns `None` if `key` is a low-order point, which gives the same shared secret for every private key.
    pub fn start(
        secret: &SealingSecret,
        key: &SealingKey,
        prologue: &Prologue,
        ephemeral: Zeroizing<[u8; 32]>,
    ) -> Option<Self> {
        let state = noise::initiator(secret, key.as_bytes(), &prologue.hash(), ephemeral);
        let mut state = Box::new(state.ok()?);
        let mut first = [0; FIRST_BYTES];
        state.write_message(&[], &mut first).ok()?;
        Some(Self { state, first })
    }

    /// The message for the responder.
    pub fn first(&self) -> &First {
        &self.first
    }

    /// Takes the responder's message.
    ///
    /// # Errors
    /// [`SessionRefusal::Handshake`]
    pub fn finish(mut self, second: &Second) -> Result<SessionKeys, SessionRefusal> {
        let read = self.state.read_message(second, &mut []);
        read.map_err(|_| SessionRefusal::Handshake)?;
        SessionKeys::of(*self.state)
    }
}

/// The keys of both directions of a session. The caller must refuse repeated numbers.
#[derive(Debug)]
pub struct SessionKeys {
    keys: StatelessTransportState,
    sent: u64,
}

impl SessionKeys {
    /// Answers the first message of the owner of `key`. `ephemeral` must be fresh random bytes.
    ///
    /// # Errors
    /// [`SessionRefusal::Handshake`]
    pub fn accept(
        secret: &SealingSecret,
        key: &SealingKey,
        prologue: &Prologue,
        ephemeral: Zeroizing<[u8; 32]>,
        first: &First,
    ) -> Result<(Self, Second), SessionRefusal> {
        let wrong = |_| SessionRefusal::Handshake;
        let mut state = noise::responder(secret, &prologue.hash(), ephemeral).map_err(wrong)?;
        state.read_message(first, &mut []).map_err(wrong)?;
        // The static key must belong to the account that signed the enclosing message.
        let proved = state.get_remote_static();
        if proved != Some(key.as_bytes().as_slice()) {
            return Err(SessionRefusal::Handshake);
        }
        let mut second = [0; SECOND_BYTES];
        state.write_message(&[], &mut second).map_err(wrong)?;
        Ok((Self::of(state)?, second))
    }

    fn of(state: HandshakeState) -> Result<Self, SessionRefusal> {
        let keys = state.into_stateless_transport_mode();
        let keys = keys.map_err(|_| SessionRefusal::Handshake)?;
        Ok(Self { keys, sent: 0 })
    }

    /// How many bodies it has sealed, which is also the next number.
    pub fn sent(&self) -> u64 {
        self.sent
    }

    /// Encrypts a body, and returns its number and the ciphertext.
    pub fn seal(&mut self, body: &[u8]) -> (u64, Vec<u8>) {
        let number = self.sent;
        self.sent += 1;
        let mut sealed = vec![0; body.len().saturating_add(TAG_BYTES)];
        // This cannot fail: bodies are limited to less than the maximum Noise message.
        let written = self.keys.write_message(number, body, &mut sealed);
        sealed.truncate(written.unwrap_or(0));
        (number, sealed)
    }

    /// Decrypts a body of the other end.
    ///
    /// # Errors
    /// [`SessionRefusal::DoesNotOpen`]
    pub fn open(&self, number: u64, sealed: &[u8]) -> Result<Zeroizing<Vec<u8>>, SessionRefusal> {
        let mut body = Zeroizing::new(vec![0; sealed.len().saturating_sub(TAG_BYTES)]);
        let read = self.keys.read_message(number, sealed, &mut body);
        read.map_err(|_| SessionRefusal::DoesNotOpen)?;
        Ok(body)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::Account;

    fn account(number: u8) -> Account {
        Account::ed25519(Zeroizing::new([number; 32])).unwrap()
    }

    fn secret(number: u8) -> SealingSecret {
        SealingSecret::for_account(&account(number)).unwrap()
    }

    fn key(number: u8) -> SealingKey {
        SealingKey::of_account(account(number).key()).unwrap()
    }

    fn prologue(initiator: u8) -> Prologue {
        Prologue {
            context: "test",
            network: NetworkId(7),
            initiator: account(initiator).did(),
            responder: account(2).did(),
        }
    }

    /// Begins a handshake with account 2, using the secret of `sender` in the name of `claimed`.
    fn start(sender: u8, claimed: u8) -> Handshake {
        let ephemeral = Zeroizing::new([11; 32]);
        Handshake::start(&secret(sender), &key(2), &prologue(claimed), ephemeral).unwrap()
    }

    /// Answers it as account 2.
    fn accept(
        signer: u8,
        ephemeral: u8,
        first: &First,
    ) -> Result<(SessionKeys, Second), SessionRefusal> {
        let ephemeral = Zeroizing::new([ephemeral; 32]);
        SessionKeys::accept(
            &secret(2),
            &key(signer),
            &prologue(signer),
            ephemeral,
            first,
        )
    }

    #[test]
    fn law_a_session_is_bound_to_its_account_and_key() {
        for (sender, claimed) in [(3, 1), (1, 3), (3, 3)] {
            let refused = accept(1, 12, start(sender, claimed).first()).err();
            assert_eq!(refused, Some(SessionRefusal::Handshake));
        }
        assert!(accept(1, 12, start(1, 1).first()).is_ok());
    }

    #[test]
    fn law_forward_secrecy_survives_an_account_key_leak() {
        let handshake = start(1, 1);
        let first = *handshake.first();
        let (responder, second) = accept(1, 12, &first).unwrap();
        let (number, sealed) = handshake.finish(&second).unwrap().seal(b"canary");
        assert_eq!(**responder.open(number, &sealed).unwrap(), *b"canary");

        // The account's secret and the recorded handshake give other keys without the ephemeral secret.
        let (later, _) = accept(1, 99, &first).unwrap();
        let refused = later.open(number, &sealed).err();
        assert_eq!(refused, Some(SessionRefusal::DoesNotOpen));
    }
}
