//! Credentials of a private overlay in offers and answers.
//!
//! A credential is one more attribute of the session description, so the description's signature
//! covers it on every signalling path. Nodes of an open network ignore the attribute.

use overlane_core::overlay::Credential;

/// Precedes [`Credential::to_text`].
const ATTRIBUTE: &str = "a=x-overlane-member:";

/// Appends `credential` to a description.
pub fn attach(sdp: String, credential: Option<Credential>) -> String {
    match credential.map(|it| it.to_text()) {
        Some(value) => format!("{}\r\n{ATTRIBUTE}{value}\r\n", sdp.trim_end()),
        None => sdp,
    }
}

/// The description's credential. A malformed one counts as none.
pub fn extract(sdp: &str) -> Option<Credential> {
    let value = sdp.lines().find_map(|line| line.strip_prefix(ATTRIBUTE))?;
    Credential::from_text(value)
}

#[cfg(test)]
mod tests {
    use overlane_core::Did;

    use super::*;

    #[test]
    fn a_credential_is_one_attribute_and_an_open_node_adds_none() {
        let plain = "v=0\r\na=sendrecv\r\n";
        assert_eq!(attach(plain.to_owned(), None), plain);
        let credential = Credential::new(Did([7; 20]));
        let sdp = attach(plain.to_owned(), Some(credential.clone()));
        let value = credential.to_text();
        assert_eq!(sdp, format!("{plain}a=x-overlane-member:{value}\r\n"));
        assert_eq!(extract(&sdp), Some(credential));
        for bad in ["", "zz", "85", &value[1..], &value.repeat(200)] {
            assert_eq!(extract(&format!("{plain}{ATTRIBUTE}{bad}\r\n")), None);
        }
    }
}
