//! Compares [`verify_chain`] with `openssl verify` on every combination of generated certificates.

use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};

use super::verify_chain;

/// Name, extensions, and options of `openssl x509`. Without extensions, OpenSSL before 3.2 writes version 1.
const PROFILES: [(&str, &str, &str); 14] = [
    ("v1", "", ""),
    ("ca", "basicConstraints=critical,CA:TRUE", ""),
    ("not-ca", "basicConstraints=CA:FALSE", ""),
    ("no-basic-constraints", "subjectKeyIdentifier=hash", ""),
    ("path-length-0", "basicConstraints=CA:TRUE,pathlen:0", ""),
    ("signs-certificates", "basicConstraints=CA:TRUE\nkeyUsage=keyCertSign", ""),
    ("signs-handshakes", "basicConstraints=CA:TRUE\nkeyUsage=digitalSignature", ""),
    ("server", "basicConstraints=CA:TRUE\nextendedKeyUsage=serverAuth", ""),
    ("client", "basicConstraints=CA:TRUE\nextendedKeyUsage=clientAuth", ""),
    ("unknown-critical", "basicConstraints=CA:TRUE\n1.2.3.4=critical,ASN1:NULL", ""),
    ("expired", "basicConstraints=CA:TRUE", "-days 1"),
    ("other-key", "basicConstraints=CA:TRUE", "-force_pubkey other.pub"),
    ("unsupported-name-constraints", "basicConstraints=CA:TRUE\nnameConstraints=permitted;DNS:example", ""),
    ("unsupported-sha1", "basicConstraints=CA:TRUE", "-sha1"),
];

fn openssl(directory: &Path, arguments: &str) -> Output {
    Command::new("openssl").args(arguments.split_whitespace()).current_dir(directory).output().unwrap()
}

fn generate(directory: &Path, arguments: &str) {
    let output = openssl(directory, arguments);
    assert!(output.status.success(), "{arguments}: {}", String::from_utf8_lossy(&output.stderr));
}

/// Writes one certificate per profile, all with the subject and key of `subject`, and returns their file names.
fn issue(directory: &Path, subject: &str, issuer: Option<&str>) -> Vec<String> {
    generate(directory, &format!("req -new -key {subject}.key -subj /CN={subject} -out {subject}.csr"));
    let signer = issuer.map_or(format!("-key {subject}.key"), |it| format!("-CA {it}.ca -CAkey {it}.key"));
    let issue = |(profile, extensions, options): (&str, &str, &str)| {
        let file = format!("{subject}.{profile}");
        std::fs::write(directory.join("extensions"), extensions).unwrap();
        let extensions = if extensions.is_empty() { "" } else { "-extfile extensions" };
        generate(
            directory,
            &format!("x509 -req -in {subject}.csr {signer} {extensions} {options} -out {file}"),
        );
        file
    };
    PROFILES.map(issue).into()
}

#[test]
fn verdicts_match_openssl_except_for_unsupported_features() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    for key in ["root", "intermediate", "leaf", "direct", "other"] {
        generate(
            directory,
            &format!("genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out {key}.key"),
        );
    }
    generate(directory, "pkey -in other.key -pubout -out other.pub");
    let roots = issue(directory, "root", None);
    let intermediates = issue(directory, "intermediate", Some("root"));
    let (leaves, direct) =
        (issue(directory, "leaf", Some("intermediate")), issue(directory, "direct", Some("root")));

    let now = UnixTime::since_unix_epoch(Duration::from_secs(UnixTime::now().as_secs() + 10 * 86_400));
    let algorithms = crate::tls::provider::provider().signature_verification_algorithms.all;
    let load = |file: &String| CertificateDer::from_pem_file(directory.join(file)).unwrap();
    let (mut accepted, mut differences) = (0, Vec::new());
    for root in &roots {
        let through = intermediates.iter().map(|intermediate| (Some(intermediate), &leaves[..]));
        for (intermediate, leaves) in through.chain([(None, &direct[..]), (None, std::slice::from_ref(root))])
        {
            let untrusted = intermediate.map_or(String::new(), |file| format!("-untrusted {file}"));
            // Every certificate in a CA file is a trust anchor, as in webpki.
            let options = format!("-purpose sslserver -partial_chain -attime {}", now.as_secs());
            let verify = format!("verify {options} -trusted {root} {untrusted} {}", leaves.join(" "));
            let verdicts = String::from_utf8(openssl(directory, &verify).stdout).unwrap();
            let sent: Vec<_> = intermediate.into_iter().map(load).collect();
            for leaf in leaves {
                let chain = format!("{root} {untrusted} {leaf}");
                let expected = verdicts.lines().any(|line| line == format!("{leaf}: OK"));
                let actual = verify_chain(&load(leaf), &sent, &[load(root)], now, algorithms).is_ok();
                accepted += usize::from(actual);
                if actual != expected && (actual || !chain.contains("unsupported")) {
                    differences.push(format!("{chain}: OpenSSL {expected}, verify_chain {actual}"));
                }
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    assert!(accepted > 100, "only {accepted} chains are valid");
}
