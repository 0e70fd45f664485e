//! The path from a server's certificate to a trusted root.
//!
//! Invariant: a path that libpq refuses is refused. rustls alone cannot ensure that, because it ends
//! a path at any trusted certificate and checks nothing about that one. So the path is chosen and
//! checked by OpenSSL's rules, and rustls then verifies it too, wherever it can.

use tokio_rustls::rustls::RootCertStore;
use tokio_rustls::rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use tokio_rustls::rustls::pki_types::{ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use x509_cert::der::Decode;
use x509_cert::der::asn1::BitStringRef;
use x509_cert::der::oid::ObjectIdentifier;
use x509_cert::der::oid::db::{rfc3280, rfc4519, rfc5280};
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{BasicConstraints, ExtendedKeyUsage, KeyUsage, NameConstraints};

use super::certificates::{Algorithms, Certificate, Checked, malformed};
use super::revocations::Revocations;

/// The authorities above a server's certificate, including the root.
const AUTHORITIES_MAX: usize = 7;

const NETSCAPE_TYPE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.113730.1.1");
const NETSCAPE_SERVER_BIT: usize = 1;

/// The extensions that may be critical. libpq enforces no policies.
const UNDERSTOOD: [ObjectIdentifier; 11] = [
    NETSCAPE_TYPE,
    rfc5280::ID_CE_BASIC_CONSTRAINTS,
    rfc5280::ID_CE_CERTIFICATE_POLICIES,
    rfc5280::ID_CE_CRL_DISTRIBUTION_POINTS,
    rfc5280::ID_CE_EXT_KEY_USAGE,
    rfc5280::ID_CE_INHIBIT_ANY_POLICY,
    rfc5280::ID_CE_KEY_USAGE,
    rfc5280::ID_CE_NAME_CONSTRAINTS,
    rfc5280::ID_CE_POLICY_CONSTRAINTS,
    rfc5280::ID_CE_POLICY_MAPPINGS,
    rfc5280::ID_CE_SUBJECT_ALT_NAME,
];

const UNTRUSTED: &str = "is signed by no authority in sslrootcert; that file needs the self-signed \
    root, and every intermediate authority that the server does not send";

pub(super) struct TrustPath<'a> {
    server: &'a Certificate,
    /// From the server's issuer to the root. Empty for a self-signed server.
    authorities: Vec<&'a Certificate>,
    now: UnixTime,
}

impl<'a> TrustPath<'a> {
    /// Prefers trusted issuers to those that the server sent, and never returns to the latter.
    pub(super) fn find(
        server: &'a Certificate,
        mut sent: &'a [Certificate],
        trusted: &'a [Certificate],
        now: UnixTime,
    ) -> Checked<Self> {
        let (mut last, mut authorities) = (server, Vec::new());
        while !last.names_issuer(last) {
            let issuer_among = |candidates: &'a [Certificate]| {
                let issuers = candidates.iter().filter(|issuer| last.names_issuer(issuer));
                issuers.min_by_key(|issuer| issuer.check_validity(now).is_err())
            };
            let issuer = issuer_among(trusted).inspect(|_| sent = &[]);
            last =
                (issuer.or_else(|| issuer_among(sent))).ok_or_else(|| last.refusal(UNTRUSTED))?;
            authorities.push(last);
            let fits = authorities.len() <= AUTHORITIES_MAX;
            server.require(fits, "has too many authorities above it; shorten the chain")?;
        }
        last.require(trusted.iter().any(|root| root.der == last.der), UNTRUSTED)?;
        Ok(Self {
            server,
            authorities,
            now,
        })
    }

    fn certificates(&self) -> impl Iterator<Item = &'a Certificate> {
        std::iter::once(self.server).chain(self.authorities.iter().copied())
    }

    pub(super) fn verify(
        &self,
        host: Option<&ServerName<'_>>,
        lists: &[Revocations],
        algorithms: Algorithms<'_>,
    ) -> Checked {
        check_server(self.server)?;
        for (depth, certificate) in self.certificates().enumerate() {
            certificate.check_validity(self.now)?;
            check_extensions(certificate)?;
            let issuer = self.authorities.get(depth).copied();
            if let Some(issuer) = issuer {
                check_authority(issuer, depth)?;
                certificate.require(
                    issuer.has_issued(&certificate.der, algorithms)?,
                    "has a valid signature of no authority in sslrootcert; that file may have an \
                     outdated authority of the same name, or an RSA key of under 2,048 bits",
                )?;
            }
            let issuer = issuer.unwrap_or(certificate);
            Revocations::check(lists, certificate, issuer, self.now, algorithms)?;
        }
        if let Some(host) = host.map(ServerName::to_str)
            && !self.server.is_for_host(&host)?
        {
            return Err(self.server.refusal(format_args!(
                "is not valid for the name {host}; connect by one of its names, or add this one to its subjectAltName"
            )));
        }
        self.verify_with_rustls(host, algorithms)
    }

    /// Only this step applies name constraints, so a path that has any must pass it.
    fn verify_with_rustls(
        &self,
        host: Option<&ServerName<'_>>,
        algorithms: Algorithms<'_>,
    ) -> Checked {
        let (server, Some((root, between))) = (self.server, self.authorities.split_last()) else {
            return Ok(());
        };
        let is_constrained = self.has_name_constraints()?;
        let is_authority = server
            .extension::<BasicConstraints>()?
            .is_some_and(|basic| basic.ca);
        if !is_constrained && (is_authority || server.is_version_1()) {
            return Ok(());
        }
        let verify = || {
            let (parsed, mut roots) = (
                ParsedCertificate::try_from(&server.der)?,
                RootCertStore::empty(),
            );
            roots.add(root.der.clone())?;
            let between: Vec<_> = between.iter().map(|issuer| issuer.der.clone()).collect();
            verify_server_cert_signed_by_trust_anchor(
                &parsed, &roots, &between, self.now, algorithms,
            )?;
            let host = host.filter(|_| is_constrained);
            host.map_or(Ok(()), |host| verify_server_name(&parsed, host))
        };
        verify().map_err(|cause| {
            server.refusal(format_args!(
                "breaks the Web PKI rules ({cause}); reissue it with CA:FALSE and a subjectAltName \
                 that its authorities permit, in a chain without critical policies"
            ))
        })
    }

    /// Fails if a constraint applies to a part of a subject, where rustls would overlook it.
    fn has_name_constraints(&self) -> Checked<bool> {
        let is_dns = |name: &GeneralName| matches!(name, GeneralName::DnsName(_));
        let hides_host = !self.server.alternative_names()?.iter().any(is_dns)
            && (self.server.attributes(rfc4519::COMMON_NAME)).any(|name| name.contains(&b'.'));
        let (mut found, mut hides_email) = (false, false);
        for (issued, authority) in self.certificates().zip(&self.authorities) {
            hides_email |= issued.attributes(rfc3280::EMAIL_ADDRESS).next().is_some();
            let Some(constraints) = authority.extension::<NameConstraints>()? else {
                continue;
            };
            found = true;
            let subtrees = [
                constraints.permitted_subtrees,
                constraints.excluded_subtrees,
            ];
            let is_overlooked =
                (subtrees.iter().flatten().flatten()).any(|subtree| match subtree.base {
                    GeneralName::DnsName(_) => hides_host,
                    GeneralName::Rfc822Name(_) => hides_email,
                    _ => false,
                });
            authority.require(
                !is_overlooked,
                "constrains names; move the host names and email addresses below it into subjectAltName",
            )?;
        }
        Ok(found)
    }
}

fn check_extensions(certificate: &Certificate) -> Checked {
    let mut critical = certificate
        .extensions()
        .filter(|extension| extension.critical);
    certificate.require(
        critical.all(|extension| UNDERSTOOD.contains(&extension.extn_id)),
        "has an unknown critical extension; reissue it without that",
    )?;
    let purposes = certificate.extension::<ExtendedKeyUsage>()?;
    certificate.require(
        purposes.is_none_or(|purposes| purposes.0.contains(&rfc5280::ID_KP_SERVER_AUTH)),
        "is not meant for servers; reissue it with extendedKeyUsage=serverAuth",
    )
}

fn check_server(server: &Certificate) -> Checked {
    for kind in server
        .extensions()
        .filter(|extension| extension.extn_id == NETSCAPE_TYPE)
    {
        let kinds = BitStringRef::from_der(kind.extn_value.as_bytes()).map_err(malformed)?;
        server.require(
            kinds.bits().nth(NETSCAPE_SERVER_BIT) == Some(true),
            "is not meant for servers; reissue it without nsCertType",
        )?;
    }
    let usage = server.extension::<KeyUsage>()?;
    server.require(
        usage.is_none_or(|usage| {
            usage.digital_signature() || usage.key_encipherment() || usage.key_agreement()
        }),
        "is not meant for servers; reissue it with keyUsage=digitalSignature",
    )
}

/// `below` counts the authorities between this one and the server.
fn check_authority(issuer: &Certificate, below: usize) -> Checked {
    let (basic, usage) = (
        issuer.extension::<BasicConstraints>()?,
        issuer.extension::<KeyUsage>()?,
    );
    let is_old_root = issuer.names_issuer(issuer) && (issuer.is_version_1() || usage.is_some());
    issuer.require(
        basic.as_ref().map_or(is_old_root, |basic| basic.ca)
            && usage.is_none_or(|usage| usage.key_cert_sign()),
        "is no authority; an issuer needs basicConstraints=CA:TRUE and keyUsage=keyCertSign",
    )?;
    let most = basic.and_then(|basic| basic.path_len_constraint);
    issuer.require(
        most.is_none_or(|most| below <= usize::from(most)),
        "has more authorities below it than its pathlen allows; shorten the chain",
    )
}
