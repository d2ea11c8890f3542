//! Runs a generated table of certificate chains against [`Verifier`] and against the JDK on the `PATH`, and compares
//! the verdicts. docs/certificate-rules.md lists the differences for operators.

mod draft;
mod table;

use crate::tls::{Trusted, Verifier};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::{CertificateDer, UnixTime};
use skips::Need;
use std::io::Write;
use std::process::{Command, Stdio};
use table::Row;

/// We may reject a row that Java accepts if its name contains one of these strings.
const STRICTER: &[&str] = &[
    // Accepting these would let a certificate do more than its issuer meant.
    "trusted intermediate: version 1",
    "trusted intermediate: constraint broken",
    "trusted intermediate: constraint with a maximum",
    "root: constraint broken",
    "root: constraint with a maximum",
    "example.com: CN=*.example.org",
    "excluded DNS:a.example.com: CN=x|DNS:*.example.com",
    // RFC 5280 forbids these.
    "client: no subject",
    "malformed keyUsage",
    "mapping to anyPolicy",
    // Java drops all alternative names if one is malformed, and with them their constraints.
    "example.com: CN=example.org|DNS:a.example.com|URI:no-scheme",
    // We build no policy tree, and do not normalize Unicode.
    "policy qualifiers, critical",
    "explicit policy with policy mapping",
    "explicit policy with inhibitAnyPolicy",
    "2.5.29.32.0 below 1.2.3",
    "O=ｍy corp",
    // Java rejects this only below a public CA.
    "host example.com: CN=x|DNS:*.com",
    // Java 25 rejects this too.
    "DNS:a.*.com",
    "server CN=a.example.com with name",
];

#[test]
fn chains_are_judged_as_in_java() {
    if !skips::require(Need::Program { name: "javac", package: "openjdk-25-jdk-headless" }) {
        return;
    }
    let rows = table::rows();
    let verdicts = java(&rows);
    assert_eq!(verdicts.len(), rows.len());

    let mut differences = Vec::new();
    for (row, java) in rows.iter().zip(&verdicts) {
        match ours(row) {
            Ok(()) if java != "ok" => {
                differences.push(format!("only Java rejects [{}]: {java}", row.name));
            }
            Err(why) if java == "ok" && !STRICTER.iter().any(|part| row.name.contains(part)) => {
                differences.push(format!("only we reject [{}]: {why}", row.name));
            }
            _ => {}
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));

    // A broken generator would make both reject everything.
    let accepted = verdicts.iter().filter(|it| *it == "ok").count();
    println!("Java accepts {accepted} of {} chains", rows.len());
    assert!((rows.len() / 4..rows.len() * 3 / 4).contains(&accepted));
}

/// x509-parser would read the malformed subjects as `CN=admin`. Java accepts them, but as a different principal.
#[test]
fn a_subject_is_never_read_in_part() {
    let root = draft::Draft::ca("CN=root", 1);
    let verifier = Verifier::new(&Trusted::new(vec![root.signed_by(&root).into()]).unwrap()).unwrap();
    for (subject, is_valid) in
        [("CN=admin", true), ("CN=admin/#/O=guests", false), ("#300c06035504038c0561646d696e", false)]
    {
        let peer = draft::Draft::new(subject, 0).signed_by(&root).into();
        assert_eq!(verifier.check_client(&peer, &[], UnixTime::now()).is_ok(), is_valid, "{subject}");
    }
}

fn ours(row: &Row) -> Result<(), Box<dyn std::error::Error>> {
    let [trusted, chain] =
        [&row.trusted, &row.chain].map(|it| Vec::from_iter(it.iter().cloned().map(CertificateDer::from)));
    let verifier = Verifier::new(&Trusted::new(trusted)?)?;
    match row.host {
        Some(host) => verifier.check_server(&chain[0], &chain[1..], &host.try_into()?, UnixTime::now())?,
        None => verifier.check_client(&chain[0], &chain[1..], UnixTime::now())?,
    }
    Ok(())
}

fn java(rows: &[Row]) -> Vec<String> {
    let java = Command::new("java")
        .args([
            "-XX:TieredStopAtLevel=1",
            "-XX:-UsePerfData",
            "--add-exports",
            "java.base/sun.security.util=ALL-UNNAMED",
        ])
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/src/tls/pkix/oracle/Oracle.java"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();

    // It reads all input before it writes, so the pipes cannot deadlock.
    for row in rows {
        let [trusted, chain] =
            [&row.trusted, &row.chain].map(|all| Vec::from_iter(all.iter().map(|it| STANDARD.encode(it))).join(","));
        writeln!(java.stdin.as_ref().unwrap(), "{trusted} {chain} {}", row.host.unwrap_or_default()).unwrap();
    }
    let output = java.wait_with_output().unwrap();
    assert!(output.status.success());
    String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect()
}
