//! TLS with the meanings that libpq gives to `sslmode` and `sslrootcert`.

mod certificates;
mod path;
mod revocations;

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio_postgres::config::SslMode as Negotiation;
use tokio_postgres_rustls::MakeRustlsConnect;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, PrivateKeyDer, ServerName,
    SubjectPublicKeyInfoDer, UnixTime,
};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme, version,
};

use crate::url::{SslMode, TlsSettings};
use certificates::Certificate;
use path::TrustPath;
use revocations::Revocations;

impl TlsSettings {
    /// How to connect to a TCP host. The second way is tried if the server refuses the first.
    pub(crate) fn attempts(&self, is_loopback: bool) -> &'static [Negotiation] {
        match self.mode() {
            // Unlike in libpq, only the URL can allow plaintext across a network.
            _ if self.mode.is_none() && !is_loopback => &[Negotiation::Require],
            SslMode::Disable => &[Negotiation::Disable],
            SslMode::Allow => &[Negotiation::Disable, Negotiation::Require],
            SslMode::Prefer => &[Negotiation::Prefer, Negotiation::Disable],
            _ => &[Negotiation::Require],
        }
    }

    /// Reads the files at each connection, so renewed certificates need no restart.
    pub(crate) fn connector(&self) -> Result<MakeRustlsConnect, String> {
        let provider = Arc::new(crypto::ring::default_provider());
        let trusted = self.trusted()?;
        let verifier = Verifier {
            revocations: match trusted {
                Some(_) => self.revocations()?,
                None => Vec::new(),
            },
            trusted: trusted.as_deref().map(parse_all),
            checks_name: self.mode() == SslMode::VerifyFull,
            algorithms: provider.signature_verification_algorithms,
        };
        let versions = [
            (!self.omits_1_3).then_some(&version::TLS13),
            (!self.omits_1_2).then_some(&version::TLS12),
        ];
        let builder = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions.into_iter().flatten().collect::<Vec<_>>())
            .map_err(|error| error.to_string())?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let own = self.certificate.as_ref().zip(self.key.as_ref());
        let mut config = match own.filter(|_| !self.omits_certificate) {
            None => builder.with_no_client_auth(),
            Some((chain, key)) => {
                let identity = client_identity(chain, key, builder.crypto_provider())?;
                builder.with_client_cert_resolver(Arc::new(identity))
            }
        };
        config.enable_sni = !self.omits_name;
        if self.is_direct {
            config.alpn_protocols = vec![b"postgresql".to_vec()];
        }
        Ok(MakeRustlsConnect::new(config))
    }

    /// `None` if the server's certificate is not verified.
    fn trusted(&self) -> Result<Option<Vec<CertificateDer<'static>>>, String> {
        if self.uses_system_roots() {
            return Ok(Some(rustls_native_certs::load_native_certs().certs));
        }
        match self.roots.clone().or_else(|| default_file("root.crt")) {
            Some(path) => pem_file(&path).map(Some),
            None if self.mode() < SslMode::VerifyCa => Ok(None),
            None => Err("this sslmode needs sslrootcert=FILE or sslrootcert=system".into()),
        }
    }

    fn revocations(&self) -> Result<Vec<Revocations>, String> {
        let mut paths: Vec<_> = self.revoked.iter().cloned().collect();
        if let Some(dir) = &self.revoked_dir {
            for entry in dir.read_dir().map_err(unreadable(dir))? {
                let path = entry.map_err(unreadable(dir))?.path();
                // `openssl rehash` names lists HASH.r0, HASH.r1 and so on.
                let number = path
                    .extension()
                    .and_then(|it| it.to_str()?.strip_prefix('r'));
                if number.is_some_and(|it| it.parse::<u32>().is_ok()) {
                    paths.push(path);
                }
            }
            if paths.is_empty() {
                return Err(unreadable(dir)(
                    "it has no list that `openssl rehash` has named",
                ));
            }
        }
        if paths.is_empty() && !self.uses_system_roots() {
            paths.extend(default_file("root.crl"));
        }
        let mut lists = Vec::new();
        for path in &paths {
            for list in pem_file::<CertificateRevocationListDer<'static>>(path)? {
                lists.push(Revocations::parse(&list).map_err(unreadable(path))?);
            }
        }
        Ok(lists)
    }
}

/// A file of libpq's own directory, if it exists.
fn default_file(name: &str) -> Option<PathBuf> {
    let roaming = std::env::var_os("APPDATA").filter(|_| cfg!(windows));
    let roaming = roaming.map(|dir| Path::new(&dir).join("postgresql"));
    let home = std::env::home_dir().map(|home| home.join(".postgresql"));
    let mut paths = roaming.iter().chain(&home).map(|dir| dir.join(name));
    paths.find(|path| path.exists())
}

/// Compares the keys itself, because rustls cannot read a version 1 certificate.
fn client_identity(
    chain_file: &Path,
    key_file: &Path,
    provider: &CryptoProvider,
) -> Result<SingleCertAndKey, String> {
    let key = overlane_os::text::read_pem(key_file).map_err(unreadable(key_file))?;
    let key = PrivateKeyDer::from_pem_slice(&key)
        .map_err(|cause| format!("{cause}; it must be an unencrypted PEM key"))
        .map_err(unreadable(key_file))?;
    let key = (provider.key_provider.load_private_key(key))
        .map_err(|_| "use a key of RSA with 2,048 to 4,096 bits, P-256, P-384 or Ed25519")
        .map_err(unreadable(key_file))?;
    let identity = CertifiedKey::new(pem_file(chain_file)?, key);
    let certified = (identity.end_entity_cert())
        .and_then(|der| Certificate::parse(der)?.public_key())
        .map_err(unreadable(chain_file))?;
    if identity
        .key
        .public_key()
        .is_some_and(|key| *key != *certified)
    {
        return Err(unreadable(key_file)(
            "it must be the key of the first certificate in sslcert",
        ));
    }
    Ok(identity.into())
}

fn pem_file<T: PemObject>(path: &Path) -> Result<Vec<T>, String> {
    let pem = overlane_os::text::read_pem(path).map_err(unreadable(path))?;
    let all: Result<Vec<_>, _> = T::pem_slice_iter(&pem).collect();
    let all = all.map_err(unreadable(path))?;
    match all.is_empty() {
        true => Err(unreadable(path)("it has no PEM section of the right kind")),
        false => Ok(all),
    }
}

fn unreadable<E: Display>(path: &Path) -> impl FnOnce(E) -> String {
    move |error| format!("cannot use {}: {error}", path.display())
}

/// The cause and remedy of a failure that rustls names only by its variant.
pub(crate) fn explain(error: &Error) -> Option<&str> {
    Some(match error {
        Error::General(refusal) => refusal,
        Error::InvalidCertificate(CertificateError::BadEncoding) => {
            "a certificate or revocation list of the server's chain does not follow RFC 5280; reissue it"
        }
        Error::AlertReceived(tokio_rustls::rustls::AlertDescription::HandshakeFailure) => {
            "the server has no TLS algorithm in common with the node, which supports keys of RSA, \
             P-256, P-384 and Ed25519"
        }
        _ => return None,
    })
}

#[derive(Debug)]
struct Verifier {
    trusted: Option<Vec<Certificate>>,
    revocations: Vec<Revocations>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

fn parse_all(all: &[CertificateDer<'_>]) -> Vec<Certificate> {
    all.iter().flat_map(Certificate::parse).collect()
}

fn version_1(der: &CertificateDer<'_>) -> Option<Certificate> {
    Certificate::parse(der)
        .ok()
        .filter(Certificate::is_version_1)
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Some(trusted) = &self.trusted {
            let (server, sent) = (Certificate::parse(leaf)?, parse_all(intermediates));
            let path = TrustPath::find(&server, &sent, trusted, now)?;
            let host = self.checks_name.then_some(name);
            path.verify(host, &self.revocations, self.algorithms.all)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(signer) = version_1(certificate) else {
            return crypto::verify_tls12_signature(
                message,
                certificate,
                signature,
                &self.algorithms,
            );
        };
        let algorithms = (self.algorithms.mapping.iter())
            .filter(|(scheme, _)| *scheme == signature.scheme)
            .flat_map(|(_, algorithms)| algorithms.iter().copied());
        let is_signed = signer.has_signed(message, signature.signature(), algorithms) == Some(true);
        let valid = is_signed.then(HandshakeSignatureValid::assertion);
        Ok(valid.ok_or(CertificateError::BadSignature)?)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(signer) = version_1(certificate) else {
            return crypto::verify_tls13_signature(
                message,
                certificate,
                signature,
                &self.algorithms,
            );
        };
        let key = SubjectPublicKeyInfoDer::from(signer.public_key()?);
        crypto::verify_tls13_signature_with_raw_key(message, &key, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plaintext_leaves_this_machine_only_if_the_url_allows_it() {
        let attempts = |mode, is_loopback| {
            TlsSettings {
                mode,
                ..TlsSettings::default()
            }
            .attempts(is_loopback)
        };
        assert_eq!(attempts(None, false), [Negotiation::Require]);
        assert!(attempts(None, true).contains(&Negotiation::Disable));
        assert!(attempts(Some(SslMode::Prefer), false).contains(&Negotiation::Disable));
    }
}
