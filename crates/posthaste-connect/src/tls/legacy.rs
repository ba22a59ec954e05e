//! Server certificates that OpenSSL accepts and webpki does not: X.509 v1, marked as a CA (the default of
//! `openssl req -x509`), or named only by their common name. Database servers commonly have them.
//!
//! A chain is rejected if it uses anything that this module does not evaluate, such as name constraints.
//! Linking OpenSSL instead would add a system library to every build, so a test compares the two.

#[cfg(test)]
mod openssl_tests;

use std::net::IpAddr;

use tokio_rustls::rustls::CertificateError;
use tokio_rustls::rustls::pki_types::{
    CertificateDer, ServerName, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
};
use x509_cert::certificate::{CertificateInner, Raw};
use x509_cert::der::oid::AssociatedOid;
use x509_cert::der::oid::db::{rfc4519, rfc5280};
use x509_cert::der::{Decode, Encode, EncodeValue};
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{BasicConstraints, ExtendedKeyUsage, KeyUsage, NameConstraints, SubjectAltName};
use x509_cert::{AlgorithmIdentifier, Version};

const MAX_INTERMEDIATES: u8 = 6;

/// The default profile can change the encoding of a date, after which the signature no longer matches.
type Certificate = CertificateInner<Raw>;
type Algorithms<'a> = &'a [&'a dyn SignatureVerificationAlgorithm];

fn parse(der: &CertificateDer<'_>) -> Result<Certificate, CertificateError> {
    Certificate::from_der(der).map_err(|_| CertificateError::BadEncoding)
}

fn extension<'a, T: Decode<'a> + AssociatedOid>(
    cert: &'a Certificate,
) -> Result<Option<T>, CertificateError> {
    let found = cert.tbs_certificate().get_extension::<T>().map_err(|_| CertificateError::BadEncoding)?;
    Ok(found.map(|(_critical, extension)| extension))
}

pub(super) fn public_key(
    der: &CertificateDer<'_>,
) -> Result<SubjectPublicKeyInfoDer<'static>, CertificateError> {
    let key = parse(der)?.tbs_certificate().subject_public_key_info().to_der();
    key.map(Into::into).map_err(|_| CertificateError::BadEncoding)
}

/// Whether webpki rejects this server certificate whoever issued it.
pub(super) fn is_legacy(der: &CertificateDer<'_>) -> bool {
    parse(der).is_ok_and(|cert| {
        cert.tbs_certificate().version() == Version::V1
            || matches!(extension(&cert), Ok(Some(BasicConstraints { ca: true, .. })))
    })
}

/// Whether a CA may issue certificates for any name.
pub(super) fn is_unconstrained(der: &CertificateDer<'_>) -> bool {
    parse(der).is_ok_and(|cert| matches!(extension::<NameConstraints>(&cert), Ok(None)))
}

pub(super) fn verify_chain(
    leaf: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    roots: &[CertificateDer<'_>],
    now: UnixTime,
    algorithms: Algorithms<'_>,
) -> Result<(), CertificateError> {
    let mut current = &parse(leaf)?;
    check_usable(current, now)?;
    let serves_tls =
        |usage: KeyUsage| usage.digital_signature() || usage.key_encipherment() || usage.key_agreement();
    if !extension(current)?.is_none_or(serves_tls) {
        return Err(CertificateError::InvalidPurpose);
    }
    if roots.iter().any(|root| root.as_ref() == leaf.as_ref()) {
        return Ok(());
    }
    let usable = |der: &CertificateDer<'_>| parse(der).ok().filter(|cert| check_usable(cert, now).is_ok());
    let roots: Vec<_> = roots.iter().filter_map(usable).collect();
    let intermediates: Vec<_> =
        intermediates.iter().take(MAX_INTERMEDIATES.into()).filter_map(usable).collect();
    for depth in 0..=MAX_INTERMEDIATES {
        let mut roots = roots
            .iter()
            .filter(|root| root.tbs_certificate().version() == Version::V1 || may_issue(root, depth));
        if roots.any(|root| issued(root, current, algorithms)) {
            return Ok(());
        }
        let issuer = intermediates.iter().find(|ca| may_issue(ca, depth) && issued(ca, current, algorithms));
        current = issuer.ok_or(CertificateError::UnknownIssuer)?;
    }
    Err(CertificateError::UnknownIssuer)
}

/// Checks what every certificate in a server's chain must satisfy.
fn check_usable(cert: &Certificate, now: UnixTime) -> Result<(), CertificateError> {
    let validity = cert.tbs_certificate().validity();
    if now.as_secs() < validity.not_before.to_unix_duration().as_secs() {
        return Err(CertificateError::NotValidYet);
    }
    if now.as_secs() > validity.not_after.to_unix_duration().as_secs() {
        return Err(CertificateError::Expired);
    }
    let known = [BasicConstraints::OID, KeyUsage::OID, ExtendedKeyUsage::OID, SubjectAltName::OID];
    let mut extensions = cert.tbs_certificate().extensions().into_iter().flatten();
    if extensions
        .any(|it| it.extn_id == NameConstraints::OID || (it.critical && !known.contains(&it.extn_id)))
    {
        return Err(CertificateError::UnhandledCriticalExtension);
    }
    if extension::<ExtendedKeyUsage>(cert)?
        .is_some_and(|usage| !usage.0.contains(&rfc5280::ID_KP_SERVER_AUTH))
    {
        return Err(CertificateError::InvalidPurpose);
    }
    Ok(())
}

/// Whether this is a CA that may have `depth` intermediates below it.
fn may_issue(cert: &Certificate, depth: u8) -> bool {
    let Ok(Some(BasicConstraints { ca: true, path_len_constraint })) = extension(cert) else { return false };
    path_len_constraint.is_none_or(|max| depth <= max)
        && extension::<KeyUsage>(cert).is_ok_and(|usage| usage.is_none_or(|usage| usage.key_cert_sign()))
}

fn issued(issuer: &Certificate, cert: &Certificate, algorithms: Algorithms<'_>) -> bool {
    let body = cert.tbs_certificate();
    body.issuer() == issuer.tbs_certificate().subject()
        && body.to_der().is_ok_and(|message| {
            let mut named =
                algorithms.iter().filter(|it| is_algorithm(body.signature(), &it.signature_alg_id()));
            named.any(|algorithm| signed(issuer, *algorithm, &message, cert.signature().raw_bytes()))
        })
}

pub(super) fn verify_signature(
    signer: &CertificateDer<'_>,
    algorithms: Algorithms<'_>,
    message: &[u8],
    signature: &[u8],
) -> Result<(), CertificateError> {
    let signer = parse(signer)?;
    let is_valid = algorithms.iter().any(|algorithm| signed(&signer, *algorithm, message, signature));
    if is_valid { Ok(()) } else { Err(CertificateError::BadSignature) }
}

fn signed(
    signer: &Certificate,
    algorithm: &dyn SignatureVerificationAlgorithm,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = signer.tbs_certificate().subject_public_key_info();
    is_algorithm(&key.algorithm, &algorithm.public_key_alg_id())
        && algorithm.verify_signature(key.subject_public_key.raw_bytes(), message, signature).is_ok()
}

fn is_algorithm(identifier: &AlgorithmIdentifier, expected: &[u8]) -> bool {
    let mut encoded = Vec::new();
    identifier.encode_value(&mut encoded).is_ok() && encoded == expected
}

/// Matches as libpq does: the common name counts unless there is an alternative name of the host's type.
pub(super) fn has_name(der: &CertificateDer<'_>, name: &ServerName<'_>) -> bool {
    let Ok(cert) = parse(der) else { return false };
    let Ok(alternatives) = extension::<SubjectAltName>(&cert) else { return false };
    let host = name.to_str();
    let address = host.parse().ok().map(|address| match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    });
    let matches = |pattern: &[u8]| match (pattern.strip_prefix(b"*."), host.split_once('.')) {
        (Some(domain), Some((_, parent))) => {
            address.is_none() && domain.eq_ignore_ascii_case(parent.as_bytes())
        }
        _ => pattern.eq_ignore_ascii_case(host.as_bytes()),
    };
    let mut common_name_counts = true;
    for alternative in alternatives.iter().flat_map(|names| &names.0) {
        match alternative {
            GeneralName::DnsName(name) if matches(name.as_bytes()) => return true,
            GeneralName::IpAddress(octets) if address.as_deref() == Some(octets.as_bytes()) => return true,
            GeneralName::DnsName(_) => common_name_counts &= address.is_some(),
            GeneralName::IpAddress(_) => common_name_counts &= address.is_none(),
            _ => {}
        }
    }
    let mut subject = cert.tbs_certificate().subject().iter();
    common_name_counts && subject.find(|it| it.oid == rfc4519::CN).is_some_and(|it| matches(it.value.value()))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::BasicConstraints::{Constrained, Unconstrained};
    use rcgen::{CertificateParams, DnType, IsCa, Issuer, KeyPair, SigningKey, date_time_ymd};
    use x509_cert::der::asn1::BitString;
    use x509_cert::der::{Any, Tag};

    use super::*;

    type Change = fn(&mut CertificateParams);
    type Signer = Issuer<'static, KeyPair>;

    fn issue(name: &str, issuer: Option<&Signer>, change: Change) -> (CertificateDer<'static>, Signer) {
        let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(Unconstrained);
        change(&mut params);
        let cert = issuer.map_or_else(|| params.self_signed(&key), |issuer| params.signed_by(&key, issuer));
        (cert.unwrap().der().clone(), Issuer::new(params, key))
    }

    #[test]
    fn a_chain_is_valid_only_if_every_link_is() {
        let none: Change = |_| {};
        let expired: Change = |it| it.not_after = date_time_ymd(2001, 1, 1);
        let constrained: Change = |it| {
            let permitted_subtrees = vec![rcgen::GeneralSubtree::DnsName("example".into())];
            it.name_constraints =
                Some(rcgen::NameConstraints { permitted_subtrees, excluded_subtrees: vec![] });
        };
        let cases: [(&str, [Change; 3]); 11] = [
            ("valid", [none, none, none]),
            ("expired root", [expired, none, none]),
            ("expired intermediate", [none, expired, none]),
            ("expired leaf", [none, none, expired]),
            ("future leaf", [none, none, |it| it.not_before = date_time_ymd(2100, 1, 1)]),
            ("not a CA", [none, |it| it.is_ca = IsCa::ExplicitNoCa, none]),
            ("no basic constraints", [none, |it| it.is_ca = IsCa::NoCa, none]),
            ("path too long", [|it| it.is_ca = IsCa::Ca(Constrained(0)), none, none]),
            ("name constraints", [none, constrained, none]),
            ("key usage", [none, |it| it.key_usages = vec![rcgen::KeyUsagePurpose::CrlSign], none]),
            (
                "client only",
                [none, none, |it| it.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ClientAuth]],
            ),
        ];
        let now = UnixTime::since_unix_epoch(Duration::from_secs(1_800_000_000));
        let algorithms = crate::tls::provider().signature_verification_algorithms.all;
        for (case, changes) in cases {
            let (root, signer) = issue("root", None, changes[0]);
            let (intermediate, signer) = issue("intermediate", Some(&signer), changes[1]);
            let (leaf, _) = issue("leaf", Some(&signer), changes[2]);
            let sent = [intermediate, root.clone()];
            assert_eq!(
                verify_chain(&leaf, &sent, &[root], now, algorithms).is_ok(),
                case == "valid",
                "{case}"
            );
            let (same_name, _) = issue("root", None, none);
            assert!(verify_chain(&leaf, &sent, &[same_name], now, algorithms).is_err(), "{case}");
        }
    }

    /// RFC 5280 reserves `GeneralizedTime` for the years from 2050, but OpenSSL accepts it for any year.
    #[test]
    fn a_signature_covers_the_dates_as_they_were_encoded() {
        const VALIDITY: usize = 4;
        let (root, signer) = issue("root", None, |_| {});
        let (leaf, _) = issue("leaf", Some(&signer), |_| {});

        let date = |text: &str| Any::new(Tag::GeneralizedTime, text.as_bytes()).unwrap();
        let mut parts = Vec::<Any>::from_der(&leaf).unwrap();
        let mut body: Vec<Any> = parts[0].decode_as().unwrap();
        body[VALIDITY] = Any::encode_from(&vec![date("20200101000000Z"), date("20400101000000Z")]).unwrap();

        let signature = signer.key().sign(&body.to_der().unwrap()).unwrap();
        parts[0] = Any::encode_from(&body).unwrap();
        parts[2] = Any::encode_from(&BitString::from_bytes(&signature).unwrap()).unwrap();
        let leaf = parts.to_der().unwrap().into();

        let now = UnixTime::since_unix_epoch(Duration::from_secs(1_800_000_000));
        let algorithms = crate::tls::provider().signature_verification_algorithms.all;
        assert_eq!(verify_chain(&leaf, &[], &[root], now, algorithms), Ok(()));
    }

    #[test]
    fn the_common_name_counts_only_without_alternative_names() {
        let (plain, _) = issue("*.db.example", None, |_| {});
        let (with_alternative, _) = issue("a.example", None, |it| {
            it.subject_alt_names = vec![rcgen::SanType::DnsName("b.example".try_into().unwrap())];
        });
        for (cert, host, expected) in [
            (&plain, "a.DB.example", true),
            (&plain, "a.b.db.example", false),
            (&plain, "db.example", false),
            (&with_alternative, "a.example", false),
            (&with_alternative, "b.example", true),
        ] {
            assert_eq!(has_name(cert, &host.try_into().unwrap()), expected, "{host}");
        }
    }
}
