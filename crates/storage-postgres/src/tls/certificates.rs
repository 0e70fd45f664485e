//! Certificate handling in which libpq differs from the Web PKI rules: version 1, common names, the
//! validity of trusted certificates, and revocation lists in local files.

use std::net::IpAddr;

use tokio_rustls::rustls::CertificateError;
use tokio_rustls::rustls::pki_types::{ServerName, SignatureVerificationAlgorithm, UnixTime};
use x509_cert::crl::RevokedCert;
use x509_cert::der::oid::AssociatedOid;
use x509_cert::der::oid::db::rfc4519::COMMON_NAME;
use x509_cert::der::{self, AnyRef, Decode, Encode, Tag, Tagged};
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{
    BasicConstraints, ExtendedKeyUsage, KeyUsage, NameConstraints, SubjectAltName,
};
use x509_cert::name::Name;
use x509_cert::spki::AlgorithmIdentifierOwned;
use x509_cert::time::Time;
use x509_cert::{Certificate, Version};

type Checked<T = ()> = Result<T, CertificateError>;
type Algorithms<'a> = &'a [&'a dyn SignatureVerificationAlgorithm];

/// Intermediate authorities above a version 1 certificate.
const INTERMEDIATES_MAX: u8 = 6;

pub(super) fn parse(der: &[u8]) -> Checked<Certificate> {
    Certificate::from_der(der).map_err(bad)
}

fn bad(_: der::Error) -> CertificateError {
    CertificateError::BadEncoding
}

pub(super) fn is_version_1(certificate: &Certificate) -> bool {
    certificate.tbs_certificate.version == Version::V1
}

fn seconds(time: Time) -> u64 {
    time.to_unix_duration().as_secs()
}

pub(super) fn check_validity(certificate: &Certificate, now: UnixTime) -> Checked {
    let validity = certificate.tbs_certificate.validity;
    match now.as_secs() {
        now if now < seconds(validity.not_before) => Err(CertificateError::NotValidYet),
        now if now > seconds(validity.not_after) => Err(CertificateError::Expired),
        _ => Ok(()),
    }
}

/// Whether `id` is `content`, which lacks the outer tag and length.
fn is(id: &AlgorithmIdentifierOwned, content: &[u8]) -> bool {
    let der = id.to_der().unwrap_or_default();
    AnyRef::from_der(&der).is_ok_and(|it| it.value() == content)
}

/// Whether the key of `signer` made `signature` with one of the algorithms.
pub(super) fn has_signed(
    signer: &Certificate,
    (message, signature): (&[u8], &[u8]),
    algorithms: Algorithms<'_>,
) -> bool {
    let info = &signer.tbs_certificate.subject_public_key_info;
    let key = info.subject_public_key.raw_bytes();
    algorithms.iter().any(|it| {
        is(&info.algorithm, &it.public_key_alg_id())
            && it.verify_signature(key, message, signature).is_ok()
    })
}

fn has_issued(issuer: &Certificate, issued: &Certificate, algorithms: Algorithms<'_>) -> bool {
    let named = algorithms.iter().copied();
    let named: Vec<_> = named
        .filter(|it| is(&issued.signature_algorithm, &it.signature_alg_id()))
        .collect();
    let signature = issued.signature.raw_bytes();
    issuer.tbs_certificate.subject == issued.tbs_certificate.issuer
        && (issued.tbs_certificate.to_der())
            .is_ok_and(|signed| has_signed(issuer, (&signed, signature), &named))
}

/// Whether it may sign a chain with `below` intermediates. Constraints that are not checked here forbid it.
fn may_issue(issuer: &Certificate, below: u8) -> bool {
    let fields = &issuer.tbs_certificate;
    let is_authority = matches!(
        fields.get::<BasicConstraints>(),
        Ok(Some((_, it))) if it.ca && it.path_len_constraint.is_none_or(|most| below <= most)
    );
    let signs = fields.get::<KeyUsage>();
    let signs = signs.is_ok_and(|it| it.is_none_or(|(_, usage)| usage.key_cert_sign()));
    let is_understood = fields.extensions.iter().flatten().all(|it| {
        ![NameConstraints::OID, ExtendedKeyUsage::OID].contains(&it.extn_id)
            && (!it.critical || [BasicConstraints::OID, KeyUsage::OID].contains(&it.extn_id))
    });
    is_authority && signs && is_understood
}

/// Follows the issuers of a version 1 certificate to one of the roots.
pub(super) fn check_chain(
    leaf: &Certificate,
    (intermediates, roots): (&[Certificate], &[Certificate]),
    now: UnixTime,
    algorithms: Algorithms<'_>,
) -> Checked {
    let mut current = leaf;
    for below in 0..=INTERMEDIATES_MAX {
        check_validity(current, now)?;
        let issued = |issuer: &Certificate| has_issued(issuer, current, algorithms);
        let is_anchor = |it: &Certificate| is_version_1(it) || may_issue(it, below);
        if roots.iter().any(|it| is_anchor(it) && issued(it)) {
            return Ok(());
        }
        let mut issuers = intermediates.iter();
        let issuer = issuers.find(|it| may_issue(it, below) && issued(it));
        current = issuer.ok_or(CertificateError::UnknownIssuer)?;
    }
    Err(CertificateError::UnknownIssuer)
}

pub(super) fn constrains_names(authority: &Certificate) -> bool {
    let mut extensions = authority.tbs_certificate.extensions.iter().flatten();
    extensions.any(|it| it.extn_id == NameConstraints::OID)
}

/// libpq's rule: the common name counts if no alternative name has the host's type.
pub(super) fn has_common_name(certificate: &Certificate, host: &ServerName<'_>) -> bool {
    let (fields, host) = (&certificate.tbs_certificate, host.to_str());
    let is_address = host.parse::<IpAddr>().is_ok();
    let overrides = |name: &GeneralName| match name {
        GeneralName::IpAddress(_) => is_address,
        GeneralName::DnsName(_) => !is_address,
        _ => false,
    };
    let alternatives = fields.get::<SubjectAltName>();
    if !alternatives.is_ok_and(|it| it.is_none_or(|(_, names)| !names.0.iter().any(overrides))) {
        return false;
    }
    let mut attributes = fields.subject.0.iter().flat_map(|it| it.0.iter());
    let name = attributes.find(|it| it.oid == COMMON_NAME);
    name.is_some_and(|name| {
        let name = name.value.value();
        match (name.strip_prefix(b"*."), host.split_once('.')) {
            (Some(domain), Some((_, rest))) if !is_address => {
                domain.eq_ignore_ascii_case(rest.as_bytes())
            }
            _ => name.eq_ignore_ascii_case(host.as_bytes()),
        }
    })
}

/// A revocation list. It is trusted as the root certificates are, so its signature is not checked.
#[derive(Debug)]
pub(super) struct Revocations {
    issuer: Name,
    next_update: Option<Time>,
    revoked: Vec<RevokedCert>,
}

impl Revocations {
    /// Reads the fields one by one, because the library's type refuses version 1 lists.
    pub(super) fn parse(der: &[u8]) -> der::Result<Self> {
        let missing = || Tag::Sequence.value_error();
        let outer = Vec::<AnyRef<'_>>::from_der(der)?;
        let fields: Vec<AnyRef<'_>> = outer.first().ok_or_else(missing)?.decode_as()?;
        // The algorithm, the issuer and the revoked certificates; this update and the next.
        let mut sequences = fields.iter().filter(|it| it.tag() == Tag::Sequence).skip(1);
        let is_time = |it: &&AnyRef<'_>| matches!(it.tag(), Tag::UtcTime | Tag::GeneralizedTime);
        let next_update = fields.iter().filter(is_time).nth(1);
        Ok(Self {
            issuer: Name::from_der(&sequences.next().ok_or_else(missing)?.to_der()?)?,
            next_update: (next_update.map(|it| Time::from_der(&it.to_der()?))).transpose()?,
            revoked: sequences
                .next()
                .map_or(Ok(Vec::new()), |it| it.decode_as())?,
        })
    }

    /// A certificate needs a current list of its issuer, and must be on none.
    pub(super) fn check(lists: &[Self], certificate: &Certificate, now: UnixTime) -> Checked {
        let fields = &certificate.tbs_certificate;
        let lists = || lists.iter().filter(|it| it.issuer == fields.issuer);
        let mut revoked = lists().flat_map(|it| &it.revoked);
        if revoked.any(|it| it.serial_number == fields.serial_number) {
            return Err(CertificateError::Revoked);
        }
        match lists().any(|it| it.next_update.is_none_or(|at| now.as_secs() <= seconds(at))) {
            true => Ok(()),
            false => Err(CertificateError::UnknownRevocationStatus),
        }
    }
}
