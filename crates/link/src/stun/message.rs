//! STUN Binding messages, which the WebRTC crate encodes and parses, and the announcement in a session description.

use std::net::SocketAddr;
use std::num::NonZeroU16;

use rtc::stun::attributes::ATTR_FINGERPRINT;
use rtc::stun::message::{BINDING_REQUEST, BINDING_SUCCESS, Getter, Message, TransactionId};
use rtc::stun::xoraddr::XorMappedAddress;

/// Says that this node answers STUN, in version 1. The UDP port follows.
const ANNOUNCEMENT: &str = "a=x-overlane-stun:1 ";

/// A longer message is not parsed.
const MESSAGE_MAX_BYTES: usize = 256;

/// The line by which a session description announces STUN on `port`.
pub(crate) fn announcement(port: u16) -> String {
    format!("{ANNOUNCEMENT}{port}\r\n")
}

pub(super) fn announced_port(sdp: &str) -> Option<NonZeroU16> {
    sdp.lines()
        .find_map(|line| line.strip_prefix(ANNOUNCEMENT))?
        .parse()
        .ok()
}

/// A Binding request with a random transaction ID.
pub(super) fn request() -> Option<Message> {
    let mut request = Message::new();
    request
        .build(&[Box::new(BINDING_REQUEST), Box::new(TransactionId::new())])
        .ok()?;
    Some(request)
}

/// The response to a plain Binding request. A connectivity check gets none, because it has other attributes.
pub(super) fn response(request: &[u8], from: SocketAddr) -> Option<Vec<u8>> {
    let request = parse(request).filter(|message| message.typ == BINDING_REQUEST)?;
    if request
        .attributes
        .0
        .iter()
        .any(|attribute| attribute.typ != ATTR_FINGERPRINT)
    {
        return None;
    }
    let mapped = XorMappedAddress {
        ip: from.ip(),
        port: from.port(),
    };
    let mut response = Message::new();
    response
        .build(&[
            Box::new(BINDING_SUCCESS),
            Box::new(request.transaction_id),
            Box::new(mapped),
        ])
        .ok()?;
    Some(response.raw)
}

/// The address that a Binding response reports.
pub(super) fn mapped_address(response: &[u8]) -> Option<SocketAddr> {
    let mut mapped = XorMappedAddress::default();
    mapped.get_from(&parse(response)?).ok()?;
    (mapped.port != 0).then(|| SocketAddr::new(mapped.ip.to_canonical(), mapped.port))
}

fn parse(datagram: &[u8]) -> Option<Message> {
    let mut message = Message::new();
    message.raw = (datagram.len() <= MESSAGE_MAX_BYTES).then(|| datagram.to_vec())?;
    message.decode().ok()?;
    Some(message)
}
