//! Credentials of a private overlay in offers and answers.
//!
//! A credential is one more attribute of the session description, so the description's signature
//! covers it on every signalling path. Nodes of an open network ignore the attribute.

use overlane_core::overlay::{Charter, Credential};

/// Precedes [`Credential::to_text`].
const ATTRIBUTE: &str = "a=x-overlane-member:";

/// Precedes [`Charter::to_text`].
const CHARTER_ATTRIBUTE: &str = "a=x-overlane-charter:";

/// Precedes [`Credential::name_to_text`].
const NAME_ATTRIBUTE: &str = "a=x-overlane-name:";

/// Appends `credential` to a description.
pub fn attach(sdp: String, credential: Option<Credential>) -> String {
    let Some(credential) = credential else {
        return sdp;
    };
    let mut sdp = format!(
        "{}\r\n{ATTRIBUTE}{}\r\n",
        sdp.trim_end(),
        credential.to_text()
    );
    sdp.extend((credential.name_to_text()).map(|name| format!("{NAME_ATTRIBUTE}{name}\r\n")));
    format!(
        "{sdp}{CHARTER_ATTRIBUTE}{}\r\n",
        credential.charter.to_text()
    )
}

/// The description's credential. A malformed one counts as none, and a missing or malformed charter as empty.
pub fn extract(sdp: &str) -> Option<Credential> {
    let value = |name: &str| sdp.lines().find_map(|line| line.strip_prefix(name));
    let mut credential = Credential::from_text(value(ATTRIBUTE)?)?;
    credential.charter = value(CHARTER_ATTRIBUTE)
        .and_then(Charter::from_text)
        .unwrap_or_default();
    credential.name = value(NAME_ATTRIBUTE).and_then(Credential::name_from_text);
    Some(credential)
}

#[cfg(test)]
mod tests {
    use overlane_core::Did;

    use super::*;

    #[test]
    fn a_credential_round_trips_and_an_open_node_adds_none() {
        let plain = "v=0\r\na=sendrecv\r\n";
        assert_eq!(attach(plain.to_owned(), None), plain);
        let credential = Credential::new(Did([7; 20]));
        let sdp = attach(plain.to_owned(), Some(credential.clone()));
        let value = credential.to_text();
        assert!(sdp.starts_with(&format!("{plain}a=x-overlane-member:{value}\r\n")));
        assert_eq!(extract(&sdp), Some(credential));
        for bad in ["", "zz", "85", &value[1..], &value.repeat(200)] {
            assert_eq!(extract(&format!("{plain}{ATTRIBUTE}{bad}\r\n")), None);
        }
    }
}
