//! TLS with the meanings that libpq gives to `sslmode` and `sslrootcert`.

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
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{
    ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};

use crate::url::{SslMode, TlsSettings};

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
        let verifier = Verifier {
            trusted: self.trusted()?.map(Trusted::new),
            checks_name: self.mode() == SslMode::VerifyFull,
            algorithms: provider.signature_verification_algorithms,
        };
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let config = match self.certificate.as_ref().zip(self.key.as_ref()) {
            None => builder.with_no_client_auth(),
            Some((chain, path)) => {
                let key = PrivateKeyDer::from_pem_file(path).map_err(unreadable(path))?;
                let config = builder.with_client_auth_cert(certificates(chain)?, key);
                config.map_err(unreadable(path))?
            }
        };
        Ok(MakeRustlsConnect::new(config))
    }

    /// `None` if the server's certificate is not verified.
    fn trusted(&self) -> Result<Option<Vec<CertificateDer<'static>>>, String> {
        if self.uses_system_roots() {
            return Ok(Some(rustls_native_certs::load_native_certs().certs));
        }
        let default = std::env::home_dir().map(|home| home.join(".postgresql/root.crt"));
        match self.roots.clone().or(default.filter(|it| it.exists())) {
            Some(path) => certificates(&path).map(Some),
            None if self.mode() < SslMode::VerifyCa => Ok(None),
            None => Err("this sslmode needs sslrootcert=FILE or sslrootcert=system".into()),
        }
    }
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let all = CertificateDer::pem_file_iter(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let all = all.map_err(unreadable(path))?;
    match all.is_empty() {
        true => Err(unreadable(path)("it holds no PEM certificate")),
        false => Ok(all),
    }
}

fn unreadable<E: Display>(path: &Path) -> impl FnOnce(E) -> String {
    move |error| format!("cannot use {}: {error}", path.display())
}

#[derive(Debug)]
struct Trusted {
    certificates: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
}

impl Trusted {
    fn new(certificates: Vec<CertificateDer<'static>>) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates.iter().cloned());
        Self {
            certificates,
            roots,
        }
    }
}

#[derive(Debug)]
struct Verifier {
    trusted: Option<Trusted>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Some(trusted) = &self.trusted {
            let parsed = ParsedCertificate::try_from(end_entity)?;
            // A self-signed certificate is usually marked as a CA, which no chain may end in.
            if !trusted.certificates.iter().any(|it| it == end_entity) {
                let (roots, all) = (&trusted.roots, self.algorithms.all);
                verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, all)?;
            }
            if self.checks_name {
                verify_server_name(&parsed, name)?;
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
