//! The revocation lists of `sslcrl` and `sslcrldir`.

use tokio_rustls::rustls::pki_types::UnixTime;
use x509_cert::crl::RevokedCert;
use x509_cert::der::oid::db::rfc5280;
use x509_cert::der::{self, AnyRef, Decode, Encode, Tag, Tagged};
use x509_cert::ext::Extensions;
use x509_cert::ext::pkix::{
    BasicConstraints, CrlDistributionPoints, IssuingDistributionPoint, KeyUsage,
};
use x509_cert::name::Name;
use x509_cert::time::Time;

use super::certificates::{Algorithms, Certificate, Checked, malformed, seconds};

#[derive(Debug)]
pub(super) struct Revocations {
    der: Vec<u8>,
    issuer: Name,
    this_update: Time,
    next_update: Option<Time>,
    revoked: Vec<RevokedCert>,
    extensions: Extensions,
}

impl Revocations {
    /// Reads the fields one by one, because the libraries refuse the version 1 lists of `openssl ca`.
    pub(super) fn parse(der: &[u8]) -> der::Result<Self> {
        let missing = || Tag::Sequence.value_error();
        let [content, _, _] = <[AnyRef<'_>; 3]>::from_der(der)?;
        let fields: Vec<AnyRef<'_>> = content.decode_as()?;
        // The algorithm, the issuer and the revoked certificates.
        let mut sequences = fields
            .iter()
            .filter(|field| field.tag() == Tag::Sequence)
            .skip(1);
        let mut times = (fields.iter())
            .filter(|field| matches!(field.tag(), Tag::UtcTime | Tag::GeneralizedTime))
            .map(|field| Time::from_der(&field.to_der()?));
        let extensions = fields
            .iter()
            .find(|field| field.tag().is_context_specific());
        Ok(Self {
            der: der.to_vec(),
            issuer: Name::from_der(&sequences.next().ok_or_else(missing)?.to_der()?)?,
            this_update: times.next().ok_or_else(missing)??,
            next_update: times.next().transpose()?,
            revoked: sequences
                .next()
                .map_or(Ok(Vec::new()), |field| field.decode_as())?,
            extensions: extensions
                .map_or(Ok(Vec::new()), |field| Extensions::from_der(field.value()))?,
        })
    }

    /// If there are lists, a certificate needs a current one of its issuer, and must be on none.
    pub(super) fn check(
        lists: &[Self],
        certificate: &Certificate,
        issuer: &Certificate,
        now: UnixTime,
        algorithms: Algorithms<'_>,
    ) -> Checked {
        let mut is_known = lists.is_empty();
        for list in lists
            .iter()
            .filter(|list| list.issuer == issuer.fields.subject)
        {
            let serial = &certificate.fields.serial_number;
            let is_listed = list
                .revoked
                .iter()
                .any(|entry| entry.serial_number == *serial);
            certificate.require(!is_listed, "has been revoked; replace it")?;
            is_known |= list.is_current(now.as_secs())
                && list.covers(certificate)?
                && issuer
                    .extension::<KeyUsage>()?
                    .is_none_or(|usage| usage.crl_sign())
                && issuer.has_issued(&list.der, algorithms)?;
        }
        issuer.require(
            is_known,
            "has signed no current and complete revocation list in sslcrl; every authority of the \
             chain needs one, and keyUsage=cRLSign",
        )
    }

    fn is_current(&self, now: u64) -> bool {
        seconds(self.this_update) <= now && self.next_update.is_none_or(|next| now < seconds(next))
    }

    /// Whether the certificate would be on this list if it had been revoked.
    fn covers(&self, certificate: &Certificate) -> Checked<bool> {
        let of_entries = self
            .revoked
            .iter()
            .flat_map(|entry| &entry.crl_entry_extensions);
        for extension in self.extensions.iter().chain(of_entries.flatten()) {
            let applies = match extension.extn_id {
                rfc5280::ID_CE_ISSUING_DISTRIBUTION_POINT => {
                    is_in_scope(certificate, extension.extn_value.as_bytes())?
                }
                rfc5280::ID_CE_DELTA_CRL_INDICATOR => false,
                _ => !extension.critical,
            };
            if !applies {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

fn is_in_scope(certificate: &Certificate, scope: &[u8]) -> Checked<bool> {
    let scope = IssuingDistributionPoint::from_der(scope).map_err(malformed)?;
    let is_for_others = match certificate.extension::<BasicConstraints>()? {
        Some(basic) if basic.ca => scope.only_contains_user_certs,
        _ => scope.only_contains_ca_certs,
    };
    let points = certificate
        .extension::<CrlDistributionPoints>()?
        .unwrap_or_default()
        .0;
    let is_named = points
        .iter()
        .any(|point| point.distribution_point == scope.distribution_point);
    Ok(
        !(is_for_others || scope.only_contains_attribute_certs || scope.indirect_crl)
            && scope.only_some_reasons.is_none()
            && (is_named || scope.distribution_point.is_none()),
    )
}
