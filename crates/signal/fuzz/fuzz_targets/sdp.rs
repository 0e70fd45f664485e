//! Any text: what is passed to the WebRTC library is printable, and reads the same a second time.
#![no_main]

#[allow(dead_code, unused_imports)]
#[path = "../../src"]
mod link {
    pub mod credential;
    pub mod listening;
    pub mod path;
    pub mod protocol;
    pub mod sdp;
}

use link::sdp::{Description, SdpError};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let version = link::protocol::release(&String::from_utf8_lossy(input));
    assert!(version.is_none_or(|it| it.bytes().all(|byte| byte.is_ascii_graphic())));
    let number = link::protocol::number(&String::from_utf8_lossy(input));
    assert!(link::protocol::difference("a", "b", number, None).is_ascii());
    let credential = link::credential::extract(&String::from_utf8_lossy(input));
    let again = link::credential::attach(String::new(), credential.clone());
    assert_eq!(link::credential::extract(&again), credential);
    let admission = overlane_signal::claims::extract(&String::from_utf8_lossy(input));
    let again = overlane_signal::claims::attach(String::new(), admission.as_deref());
    assert_eq!(overlane_signal::claims::extract(&again), admission);
    let Ok(first) = Description::parse(&String::from_utf8_lossy(input)) else {
        return;
    };
    let text = first.to_sdp();
    let quick = link::sdp::quick::accept(&String::from_utf8_lossy(input), text.clone());
    for text in [&text, &quick, &first.to_browser_sdp(true)] {
        let mut bytes = text.split("\r\n").flat_map(str::bytes);
        assert!(bytes.all(|byte| matches!(byte, b' '..=b'~')));
    }
    match Description::parse(&text) {
        Ok(second) => assert_eq!(second.to_sdp(), text),
        Err(error) => assert!(matches!(error, SdpError::TooLong { .. })),
    }
});
