//! Credentials of a private overlay in offers and answers.
//!
//! A credential is one more attribute of the session description, so the description's signature
//! covers it on every signalling path. Nodes of an open network ignore the attribute.

use overlane_core::overlay::{Certificate, Charter, Credential};

/// Precedes [`Credential::to_text`].
const ATTRIBUTE: &str = "a=x-overlane-member:";

/// Precedes [`Charter::to_text`]. Releases without charters ignore it.
const CHARTER_ATTRIBUTE: &str = "a=x-overlane-charter:";

/// Precedes the sender's version, which accompanies a charter.
const VERSION_ATTRIBUTE: &str = "a=x-overlane-version:";

/// Precedes [`Credential::name_to_text`].
const NAME_ATTRIBUTE: &str = "a=x-overlane-name:";

/// Precedes [`Certificate::to_text`]. Releases without certificates ignore it.
const CERTIFICATE_ATTRIBUTE: &str = "a=x-overlane-certificate:";

/// Stands for [`Credential::takes_renewals`].
const RENEWALS_ATTRIBUTE: &str = "a=x-overlane-renewals:1";

const VERSION: &str = env!("CARGO_PKG_VERSION");

const VERSION_MAX_BYTES: usize = 32;

/// The version of a member that sends no charter.
const VERSION_WITHOUT_CHARTER: &str = "<0.3.0";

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
    if let Some(certificate) = &credential.certificate {
        sdp.extend([CERTIFICATE_ATTRIBUTE, &certificate.to_text(), "\r\n"]);
    }
    if credential.takes_renewals {
        sdp.extend([RENEWALS_ATTRIBUTE, "\r\n"]);
    }
    match credential.charter {
        Some(charter) => format!(
            "{sdp}{CHARTER_ATTRIBUTE}{}\r\n{VERSION_ATTRIBUTE}{VERSION}\r\n",
            charter.to_text()
        ),
        None => sdp,
    }
}

/// The description's credential. A malformed one counts as none, and a malformed charter as empty.
pub fn extract(sdp: &str) -> Option<Credential> {
    let value = |name: &str| sdp.lines().find_map(|line| line.strip_prefix(name));
    let mut credential = Credential::from_text(value(ATTRIBUTE)?)?;
    let charter = value(CHARTER_ATTRIBUTE);
    credential.charter = charter.map(|it| Charter::from_text(it).unwrap_or_default());
    credential.takes_renewals = value(RENEWALS_ATTRIBUTE).is_some();
    credential.name = value(NAME_ATTRIBUTE).and_then(Credential::name_from_text);
    credential.certificate = value(CERTIFICATE_ATTRIBUTE)
        .and_then(Certificate::from_text)
        .map(Box::new);
    Some(credential)
}

/// What a member's description shows about its version. A malformed claim counts as none.
pub fn version(sdp: &str) -> Option<String> {
    let value = |name: &str| sdp.lines().find_map(|line| line.strip_prefix(name));
    let version = match value(CHARTER_ATTRIBUTE) {
        Some(_) => value(VERSION_ATTRIBUTE)?,
        None => VERSION_WITHOUT_CHARTER,
    };
    is_version(version).then(|| version.to_owned())
}

/// Whether [`version`] can return `text`, which is then one word without control characters.
pub fn is_version(text: &str) -> bool {
    let is_allowed = |it: u8| it.is_ascii_alphanumeric() || b".+-".contains(&it);
    text == VERSION_WITHOUT_CHARTER
        || ((1..=VERSION_MAX_BYTES).contains(&text.len()) && text.bytes().all(is_allowed))
}

#[cfg(test)]
mod tests {
    use overlane_core::Did;

    use super::*;

    #[test]
    fn a_credential_is_one_attribute_and_an_open_node_adds_none() {
        let plain = "v=0\r\na=sendrecv\r\n";
        assert_eq!(attach(plain.to_owned(), None), plain);
        let mut credential = Credential::new(Did([7; 20]));
        let sdp = attach(plain.to_owned(), Some(credential.clone()));
        let value = credential.to_text();
        assert_eq!(sdp, format!("{plain}a=x-overlane-member:{value}\r\n"));
        assert_eq!(extract(&sdp).as_ref(), Some(&credential));
        credential.charter = Some(Charter::default());
        let extended = attach(plain.to_owned(), Some(credential.clone()));
        assert!(extended.starts_with(&sdp), "older releases read this part");
        assert_eq!(extract(&extended), Some(credential));
        assert_eq!(version(&sdp).as_deref(), Some("<0.3.0"));
        assert_eq!(version(&extended).as_deref(), Some(VERSION));
        for bad in ["", "1 online", "\u{1b}[2J", "<b>", "é", &"1".repeat(33)] {
            assert_eq!(version(&extended.replace(VERSION, bad)), None, "{bad:?}");
        }
        for bad in ["", "zz", "85", &value[1..], &value.repeat(200)] {
            assert_eq!(extract(&format!("{plain}{ATTRIBUTE}{bad}\r\n")), None);
        }
    }
}
