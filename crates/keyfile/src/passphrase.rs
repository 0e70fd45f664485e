//! Equivalent spellings of a passphrase. Keyboards and editors differ in Unicode normalisation,
//! byte order marks and trailing spaces, and none of that should lock a user out.

use zeroize::Zeroizing;

use super::PASSPHRASE_MIN_BYTES;

type Secret = Zeroizing<Vec<u8>>;

/// The spelling that keys are sealed under: NFC, without a byte order mark or surrounding whitespace.
pub(super) fn canonical(passphrase: &Secret) -> Secret {
    match str::from_utf8(passphrase) {
        Ok(text) => composed(trimmed(text)),
        Err(_) => passphrase.clone(),
    }
}

/// The distinct spellings to try, the canonical one first. The first release sealed keys under
/// the bytes as given.
pub(super) fn spellings(passphrase: &Secret) -> Vec<Secret> {
    let mut spellings = vec![canonical(passphrase)];
    let text = str::from_utf8(passphrase).ok();
    let others = text.map(|text| [decomposed(trimmed(text)), composed(text), decomposed(text)]);
    for other in [passphrase.clone()]
        .into_iter()
        .chain(others.into_iter().flatten())
    {
        if !spellings.contains(&other) {
            spellings.push(other);
        }
    }
    spellings
}

/// Whitespace stays where the passphrase would be too short without it.
fn trimmed(text: &str) -> &str {
    let trimmed = text.trim_start_matches('\u{feff}').trim();
    if composed(trimmed).len() < PASSPHRASE_MIN_BYTES {
        return text;
    }
    trimmed
}

#[cfg(not(target_family = "wasm"))]
fn composed(text: &str) -> Secret {
    let text = icu_normalizer::ComposingNormalizerBorrowed::new_nfc().normalize(text);
    Zeroizing::new(text.into_owned().into_bytes())
}

#[cfg(not(target_family = "wasm"))]
fn decomposed(text: &str) -> Secret {
    let text = icu_normalizer::DecomposingNormalizerBorrowed::new_nfd().normalize(text);
    Zeroizing::new(text.into_owned().into_bytes())
}

/// A page uses the browser's Unicode tables instead of downloading its own.
#[cfg(target_family = "wasm")]
fn normalised(text: &str, form: &str) -> Secret {
    let text = js_sys::JsString::from(text).normalize(form);
    Zeroizing::new(String::from(text).into_bytes())
}

#[cfg(target_family = "wasm")]
fn composed(text: &str) -> Secret {
    normalised(text, "NFC")
}

#[cfg(target_family = "wasm")]
fn decomposed(text: &str) -> Secret {
    normalised(text, "NFD")
}

#[cfg(test)]
mod tests {
    use super::*;

    const NFC: &str = "caf\u{e9} au lait";
    const NFD: &str = "cafe\u{301} au lait";

    fn secret(text: &str) -> Secret {
        Zeroizing::new(text.into())
    }

    #[test]
    fn equivalent_spellings_have_one_canonical_form() {
        for text in [NFC, NFD, &format!("\u{feff}{NFD} \t")] {
            assert_eq!(canonical(&secret(text)), secret(NFC));
        }
        assert_eq!(canonical(&secret("a       ")), secret("a       "));
        let binary = Zeroizing::new(vec![0xff; 8]);
        assert_eq!(spellings(&binary), [binary]);
    }

    #[test]
    fn keys_sealed_under_the_bytes_as_given_are_tried() {
        let padded = format!("{NFD} ");
        for (sealed, typed) in [(NFD, NFC), (NFD, NFD), (NFC, NFD), (&padded, &padded)] {
            assert!(spellings(&secret(typed)).contains(&secret(sealed)));
        }
        assert_eq!(spellings(&secret("plain ascii")).len(), 1);
    }
}
