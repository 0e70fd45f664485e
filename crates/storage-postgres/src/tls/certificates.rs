//! Reads the certificates that libpq accepts, which include version 1, and matches host names as it does.

use std::fmt::Display;
use std::net::IpAddr;

use tokio_rustls::rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, UnixTime};
use tokio_rustls::rustls::{CertificateError, Error};
use x509_cert::der::asn1::BitStringRef;
use x509_cert::der::oid::db::rfc4519::COMMON_NAME;
use x509_cert::der::oid::{AssociatedOid, ObjectIdentifier};
use x509_cert::der::{self, AnyRef, Decode, Encode};
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{AuthorityKeyIdentifier, SubjectAltName, SubjectKeyIdentifier};
use x509_cert::time::Time;
use x509_cert::{TbsCertificate, Version};

pub(super) type Checked<T = ()> = Result<T, Error>;
pub(super) type Algorithms<'a> = &'a [&'a dyn SignatureVerificationAlgorithm];

pub(super) fn malformed(_: der::Error) -> Error {
    CertificateError::BadEncoding.into()
}

pub(super) fn seconds(time: Time) -> u64 {
    time.to_unix_duration().as_secs()
}

#[derive(Debug)]
pub(super) struct Certificate {
    pub(super) der: CertificateDer<'static>,
    pub(super) fields: TbsCertificate,
}

impl Certificate {
    pub(super) fn parse(der: &CertificateDer<'_>) -> Checked<Self> {
        let parsed = x509_cert::Certificate::from_der(der).map_err(malformed)?;
        if parsed.signature_algorithm != parsed.tbs_certificate.signature {
            return Err(CertificateError::BadEncoding.into());
        }
        Ok(Self {
            der: der.clone().into_owned(),
            fields: parsed.tbs_certificate,
        })
    }

    /// An error that names this certificate. `problem` completes the sentence and gives the remedy.
    pub(super) fn refusal(&self, problem: impl Display) -> Error {
        let subject = self.fields.subject.to_string();
        Error::General(format!("the certificate {subject:?} {problem}"))
    }

    pub(super) fn require(&self, holds: bool, problem: &str) -> Checked {
        holds.then_some(()).ok_or_else(|| self.refusal(problem))
    }

    /// The recipe in PostgreSQL's manual gives this version with OpenSSL 3.0. rustls cannot read it.
    pub(super) fn is_version_1(&self) -> bool {
        self.fields.version == Version::V1
    }

    pub(super) fn extensions(&self) -> impl Iterator<Item = &Extension> {
        self.fields.extensions.iter().flatten()
    }

    pub(super) fn extension<'a, T: Decode<'a> + AssociatedOid>(&'a self) -> Checked<Option<T>> {
        let found = self.fields.get::<T>().map_err(malformed)?;
        Ok(found.map(|(_critical, value)| value))
    }

    pub(super) fn attributes(&self, kind: ObjectIdentifier) -> impl Iterator<Item = &[u8]> {
        let all = self.fields.subject.0.iter().flat_map(|set| set.0.iter());
        all.filter(move |attribute| attribute.oid == kind)
            .map(|attribute| attribute.value.value())
    }

    pub(super) fn alternative_names(&self) -> Checked<Vec<GeneralName>> {
        Ok(self.extension::<SubjectAltName>()?.unwrap_or_default().0)
    }

    pub(super) fn public_key(&self) -> Checked<Vec<u8>> {
        let key = &self.fields.subject_public_key_info;
        key.to_der().map_err(malformed)
    }

    pub(super) fn check_validity(&self, now: UnixTime) -> Checked {
        let (validity, now) = (self.fields.validity, now.as_secs());
        let has_begun = now >= seconds(validity.not_before);
        self.require(has_begun, "is not valid yet; check the clock")?;
        self.require(now < seconds(validity.not_after), "has expired; renew it")
    }

    /// Whether this certificate names that issuer. It says nothing about the signature.
    pub(super) fn names_issuer(&self, issuer: &Self) -> bool {
        let identifiers = || -> Checked<bool> {
            let wanted = self
                .extension::<AuthorityKeyIdentifier>()?
                .unwrap_or_default();
            let keys = wanted
                .key_identifier
                .zip(issuer.extension::<SubjectKeyIdentifier>()?);
            let above = GeneralName::DirectoryName(issuer.fields.issuer.clone());
            let serial = wanted.authority_cert_serial_number;
            Ok(keys.is_none_or(|(wanted, key)| wanted == key.0)
                && serial.is_none_or(|serial| serial == issuer.fields.serial_number)
                && wanted
                    .authority_cert_issuer
                    .is_none_or(|names| names.contains(&above)))
        };
        self.fields.issuer == issuer.fields.subject && identifiers().unwrap_or(false)
    }

    /// Whether its key made the signature. `None` if none of the algorithms suits the key.
    pub(super) fn has_signed<'a>(
        &self,
        message: &[u8],
        signature: &[u8],
        algorithms: impl IntoIterator<Item = &'a dyn SignatureVerificationAlgorithm>,
    ) -> Option<bool> {
        let info = &self.fields.subject_public_key_info;
        let (kind, key) = (
            info.algorithm.to_der().ok()?,
            info.subject_public_key.raw_bytes(),
        );
        let kind = AnyRef::from_der(&kind).ok()?.value();
        (algorithms.into_iter())
            .filter(|algorithm| *algorithm.public_key_alg_id() == *kind)
            .map(|algorithm| algorithm.verify_signature(key, message, signature).is_ok())
            .max()
    }

    /// Whether its key signed a certificate or a revocation list.
    pub(super) fn has_issued(&self, der: &[u8], algorithms: Algorithms<'_>) -> Checked<bool> {
        let [content, named, signature] = <[AnyRef<'_>; 3]>::from_der(der).map_err(malformed)?;
        let signature: BitStringRef<'_> = signature.decode_as().map_err(malformed)?;
        let algorithms = (algorithms.iter().copied())
            .filter(|algorithm| *algorithm.signature_alg_id() == *named.value());
        let content = content.to_der().map_err(malformed)?;
        let verdict = self.has_signed(&content, signature.raw_bytes(), algorithms);
        verdict.ok_or_else(|| {
            self.refusal(
                "signs with an unsupported algorithm; let it sign with SHA-256 or SHA-384 and a key \
                 of RSA, P-256 or P-384, or with Ed25519",
            )
        })
    }

    /// libpq's rule: the common name counts only if no alternative name has the host's type.
    pub(super) fn is_for_host(&self, host: &str) -> Checked<bool> {
        let address = host.parse().ok().map(|address| match address {
            IpAddr::V4(address) => address.octets().to_vec(),
            IpAddr::V6(address) => address.octets().to_vec(),
        });
        let matches = |name: &[u8]| match (name.strip_prefix(b"*."), host.split_once('.')) {
            (Some(domain), Some((_, rest))) if address.is_none() && !domain.is_empty() => {
                domain.eq_ignore_ascii_case(rest.as_bytes())
            }
            _ => name.eq_ignore_ascii_case(host.as_bytes()),
        };
        let mut common_name = self.attributes(COMMON_NAME).next();
        for name in self.alternative_names()? {
            match (name, &address) {
                (GeneralName::DnsName(name), _) if matches(name.as_bytes()) => return Ok(true),
                (GeneralName::IpAddress(named), Some(address)) if named.as_bytes() == address => {
                    return Ok(true);
                }
                (GeneralName::DnsName(_), None) | (GeneralName::IpAddress(_), Some(_)) => {
                    common_name = None
                }
                _ => {}
            }
        }
        Ok(common_name.is_some_and(matches))
    }
}
