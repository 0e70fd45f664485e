//! TLS with the meanings that libpq gives to `sslmode` and `sslrootcert`.

mod certificates;

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;

use tokio_postgres::config::SslMode as Negotiation;
use tokio_postgres_rustls::MakeRustlsConnect;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use tokio_rustls::rustls::crypto::{self, WebPkiSupportedAlgorithms};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, PrivateKeyDer, ServerName,
    SubjectPublicKeyInfoDer, UnixTime,
};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    version,
};
use x509_cert::Certificate;
use x509_cert::der::Encode;

use crate::url::{SslMode, TlsSettings};
use certificates::{Revocations, check_validity, is_version_1, parse};

impl TlsSettings {
    /// How to connect to a TCP host. The second way is tried if the server refuses the first.
    pub(crate) fn attempts(&self) -> &'static [Negotiation] {
        match self.mode() {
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
            trusted,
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
            Some((chain, path)) => {
                let key = PrivateKeyDer::from_pem_file(path).map_err(|it| {
                    unreadable(path)(format!("{it}; it must be an unencrypted PEM key"))
                })?;
                let config = builder.with_client_auth_cert(pem_file(chain)?, key);
                config.map_err(unreadable(path))?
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
        let default = std::env::home_dir().map(|home| home.join(".postgresql/root.crt"));
        match self.roots.clone().or(default.filter(|it| it.exists())) {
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
        let mut lists = Vec::new();
        for path in &paths {
            for list in pem_file::<CertificateRevocationListDer<'static>>(path)? {
                lists.push(Revocations::parse(&list).map_err(unreadable(path))?);
            }
        }
        Ok(lists)
    }
}

fn pem_file<T: PemObject>(path: &Path) -> Result<Vec<T>, String> {
    let all = T::pem_file_iter(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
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
pub(crate) fn explain(error: &Error) -> Option<&'static str> {
    use CertificateError as Bad;
    Some(match error {
        Error::InvalidCertificate(Bad::Expired) => {
            "the server's certificate or its authority has expired; renew it"
        }
        Error::InvalidCertificate(Bad::NotValidYet) => {
            "the server's certificate or its authority is not valid yet; check the clock"
        }
        Error::InvalidCertificate(Bad::UnknownIssuer) => {
            "no authority in sslrootcert has signed the server's certificate"
        }
        Error::InvalidCertificate(Bad::Revoked) => "the server's certificate has been revoked",
        Error::InvalidCertificate(Bad::UnknownRevocationStatus) => {
            "sslcrl has no current revocation list of the server's authority"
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
    trusted: Option<Vec<CertificateDer<'static>>>,
    revocations: Vec<Revocations>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

fn parse_all<'a, 'b: 'a>(
    all: impl IntoIterator<Item = &'a CertificateDer<'b>>,
) -> Vec<Certificate> {
    all.into_iter().filter_map(|it| parse(it).ok()).collect()
}

/// The Web PKI rules refuse version 1, which the recipe in PostgreSQL's manual gives with OpenSSL 3.0.
fn version_1(certificate: &CertificateDer<'_>) -> Option<Certificate> {
    parse(certificate).ok().filter(is_version_1)
}

impl Verifier {
    fn check_chain(
        &self,
        (leaf, intermediates): (&CertificateDer<'_>, &[CertificateDer<'_>]),
        roots: &[&CertificateDer<'static>],
        now: UnixTime,
    ) -> Result<(), Error> {
        // A self-signed certificate is usually marked as a CA, which no chain may end in.
        if roots.iter().any(|it| it.as_ref() == leaf.as_ref()) {
            return Ok(());
        }
        let all = self.algorithms.all;
        if let Some(leaf) = version_1(leaf) {
            let (intermediates, roots) =
                (parse_all(intermediates), parse_all(roots.iter().copied()));
            return Ok(certificates::check_chain(
                &leaf,
                (&intermediates, &roots),
                now,
                all,
            )?);
        }
        let (leaf, mut store) = (ParsedCertificate::try_from(leaf)?, RootCertStore::empty());
        store.add_parsable_certificates(roots.iter().map(|it| (*it).clone()));
        verify_server_cert_signed_by_trust_anchor(&leaf, &store, intermediates, now, all)
    }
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
        let Some(trusted) = &self.trusted else {
            return Ok(ServerCertVerified::assertion());
        };
        let chain = (leaf, intermediates);
        let validity = |root: &[u8]| parse(root).map_or(Ok(()), |it| check_validity(&it, now));
        let (current, outdated): (Vec<_>, Vec<_>) =
            trusted.iter().partition(|it| validity(it).is_ok());
        if let Err(error) = self.check_chain(chain, &current, now) {
            let mut outdated = outdated.into_iter();
            let root = outdated.find(|it| self.check_chain(chain, &[*it], now).is_ok());
            return Err(root
                .and_then(|it| validity(it).err())
                .map_or(error, Error::from));
        }
        if !self.revocations.is_empty() {
            for certificate in std::iter::once(leaf).chain(intermediates) {
                Revocations::check(&self.revocations, &parse(certificate)?, now)?;
            }
        }
        // The chain's check applies name constraints to alternative names only.
        let mut authorities = intermediates.iter().chain(current);
        let by_common_name = self.checks_name
            && parse(leaf).is_ok_and(|it| certificates::has_common_name(&it, name))
            && authorities.all(|it| parse(it).is_ok_and(|it| !certificates::constrains_names(&it)));
        if self.checks_name && !by_common_name {
            let parsed = ParsedCertificate::try_from(leaf);
            verify_server_name(
                &parsed.map_err(|_| CertificateError::NotValidForName)?,
                name,
            )?;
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
        let signed = (message, signature.signature());
        let is_signed = self.algorithms.mapping.iter().any(|(scheme, algorithms)| {
            *scheme == signature.scheme && certificates::has_signed(&signer, signed, algorithms)
        });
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
        let key = signer.tbs_certificate.subject_public_key_info.to_der();
        let key = SubjectPublicKeyInfoDer::from(key.map_err(|_| CertificateError::BadEncoding)?);
        crypto::verify_tls13_signature_with_raw_key(message, &key, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
