//! Certificate roots and the TLS handshake for `https://` URLs.

use std::io;
use std::path::Path;
use std::sync::Arc;

use tokio::sync::OnceCell;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::{CertificateError, ClientConfig, Error, RootCertStore, crypto};

use super::client::Stream;

/// The certificate authorities that a node trusts. By default these are the system's.
#[derive(Debug, Clone, Default)]
pub struct Roots {
    extra: Option<RootCertStore>,
    /// Built on first use: most nodes never dial `https://`.
    config: Arc<OnceCell<Arc<ClientConfig>>>,
}

impl PartialEq for Roots {
    fn eq(&self, other: &Self) -> bool {
        self.extra.as_ref().map(|it| &it.roots) == other.extra.as_ref().map(|it| &it.roots)
    }
}

impl Roots {
    /// The system's authorities and those in a PEM file.
    ///
    /// # Errors
    /// The file cannot be read, has no certificate, or has an invalid one.
    pub fn with_ca_file(path: &Path) -> io::Result<Self> {
        if !path.metadata()?.is_file() {
            return Err(io::Error::other("not a regular file"));
        }
        let mut extra = RootCertStore::empty();
        let pem = overlane_os::text::read_pem(path)?;
        for certificate in CertificateDer::pem_slice_iter(&pem) {
            extra
                .add(certificate.map_err(io::Error::other)?)
                .map_err(io::Error::other)?;
        }
        if extra.is_empty() {
            return Err(io::Error::other("the file has no PEM certificate"));
        }
        Ok(Self {
            extra: Some(extra),
            config: Arc::default(),
        })
    }

    /// Starts TLS on `stream` and verifies the certificate for `host`.
    pub(super) async fn connect(&self, host: &str, stream: Stream) -> io::Result<Stream> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let config = self.config.get_or_try_init(|| self.load()).await?;
        match TlsConnector::from(Arc::clone(config))
            .connect(name, stream)
            .await
        {
            Ok(stream) => Ok(Box::new(stream)),
            Err(error) => Err(io::Error::other(format!(
                "TLS failed: {}",
                describe(&error)
            ))),
        }
    }

    async fn load(&self) -> io::Result<Arc<ClientConfig>> {
        let system = tokio::task::spawn_blocking(rustls_native_certs::load_native_certs).await?;
        for error in &system.errors {
            tracing::warn!(%error, "cannot load some of the system's CA certificates");
        }
        let mut roots = self.extra.clone().unwrap_or_else(RootCertStore::empty);
        roots.add_parsable_certificates(system.certs);
        if roots.is_empty() {
            return Err(io::Error::other(
                "no CA certificates found: install ca-certificates or set http.ca_file",
            ));
        }
        let mut config =
            ClientConfig::builder_with_provider(crypto::ring::default_provider().into())
                .with_safe_default_protocol_versions()
                .map_err(io::Error::other)?
                .with_root_certificates(roots)
                .with_no_client_auth();
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(Arc::new(config))
    }
}

fn describe(error: &io::Error) -> String {
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            "the certificate's issuer is unknown; to trust a private CA, set http.ca_file".into()
        }
        // rustls lists bare host names here, which the log would not redact.
        Some(Error::InvalidCertificate(CertificateError::NotValidForNameContext { .. })) => {
            "the certificate is for another host; dial a name that it lists".into()
        }
        Some(Error::InvalidMessage(_)) => {
            format!("{error}; if that port serves plain HTTP, use http://")
        }
        _ => error.to_string(),
    }
}
