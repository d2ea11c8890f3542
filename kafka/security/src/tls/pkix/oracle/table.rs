//! Generates the chains. A row has no expected verdict: the JDK provides it.

use super::draft::{BASIC, Draft, ED25519, P384, RSA, SAN, TRUE, der, general_name, oid, sequence};

const HOST: &str = "a.example.com";
const KEY_ID: &str = "2.5.29.14";
const CONSTRAINTS: &str = "2.5.29.30";
const POLICIES: &str = "2.5.29.32";

pub(super) struct Row {
    pub(super) name: String,
    pub(super) trusted: Vec<Vec<u8>>,
    pub(super) chain: Vec<Vec<u8>>,
    /// `None` for a client.
    pub(super) host: Option<&'static str>,
}

impl Row {
    /// A client whose `path` runs from its own certificate to a trusted root.
    fn of(name: String, path: &[&Draft]) -> Row {
        let root = path[path.len() - 1];
        let chain = path.windows(2).map(|pair| pair[0].signed_by(pair[1])).collect();
        Row { name, trusted: vec![root.signed_by(root)], chain, host: None }
    }

    /// Duplicates the peer's certificate, so that Java builds a path instead of taking the one sent.
    fn unordered(mut self) -> Row {
        self.chain.insert(0, self.chain[0].clone());
        Row { name: format!("unordered, {}", self.name), ..self }
    }
}

pub(super) fn rows() -> Vec<Row> {
    let mut rows = Vec::new();
    for add in [add_variants, add_name_constraints, add_policies, add_orders, add_issuers, add_hosts, add_encodings] {
        add(&mut rows);
    }
    rows
}

/// A peer, an intermediate and a root.
fn plain() -> [Draft; 3] {
    [
        Draft::new("O=corp/CN=a.example.com", 0),
        Draft::ca("O=corp/CN=issuing ca", 1),
        Draft::ca("CN=root", 2).with(KEY_ID, &[4, 1, 7]),
    ]
}

/// A peer from its subject and alternative names, separated by `|`.
fn named(text: &str) -> Draft {
    let Some((subject, names)) = text.split_once('|') else { return Draft::new(text, 0) };
    Draft::new(subject, 0).with(SAN, &der(0x30, &Vec::from_iter(names.split('|').flat_map(general_name))))
}

fn extensions() -> Vec<(&'static str, &'static str, Vec<u8>)> {
    let list = |id| sequence(&[&oid(id)]);
    let qualifiers = sequence(&[&sequence(&[&oid("1.3.6.1.5.5.7.2.1"), &der(0x16, b"https://example.com")])]);
    let mapping = |to| sequence(&[&sequence(&[&oid("1.2.3"), &oid(to)])]);
    let permitted = |name, more: &[u8]| sequence(&[&der(0xa0, &sequence(&[&general_name(name), more]))]);
    vec![
        ("CA:FALSE", BASIC, sequence(&[])),
        ("CA:TRUE", BASIC, sequence(&[TRUE])),
        ("pathlen:0", BASIC, sequence(&[TRUE, &[2, 1, 0]])),
        ("pathlen:1", BASIC, sequence(&[TRUE, &[2, 1, 1]])),
        ("pathlen without CA", BASIC, sequence(&[&[2, 1, 1]])),
        ("digitalSignature", "2.5.29.15", vec![3, 2, 7, 0x80]),
        ("keyEncipherment", "2.5.29.15", vec![3, 2, 5, 0x20]),
        ("keyCertSign", "2.5.29.15", vec![3, 2, 2, 0x04]),
        ("malformed keyUsage", "2.5.29.15", vec![5, 0]),
        ("serverAuth", "2.5.29.37", list("1.3.6.1.5.5.7.3.1")),
        ("clientAuth", "2.5.29.37", list("1.3.6.1.5.5.7.3.2")),
        ("anyExtendedKeyUsage", "2.5.29.37", list("2.5.29.37.0")),
        ("nsSGC", "2.5.29.37", list("2.16.840.1.113730.4.1")),
        ("nsCertType=client", "2.16.840.1.113730.1.1", vec![3, 2, 7, 0x80]),
        ("nsCertType=server", "2.16.840.1.113730.1.1", vec![3, 2, 6, 0x40]),
        ("unknown extension", "1.2.3.4", vec![5, 0]),
        ("alternative name", SAN, sequence(&[&general_name("DNS:a.example.com")])),
        ("policy", POLICIES, sequence(&[&list("1.2.3")])),
        ("policy qualifiers", POLICIES, sequence(&[&sequence(&[&oid("1.2.3"), &qualifiers])])),
        ("policy mapping", "2.5.29.33", mapping("1.2.4")),
        ("mapping to anyPolicy", "2.5.29.33", mapping("2.5.29.32.0")),
        ("requireExplicitPolicy", "2.5.29.36", sequence(&[&[0x80, 1, 0]])),
        ("inhibitAnyPolicy", "2.5.29.54", vec![2, 1, 0]),
        ("the root's key id", "2.5.29.35", sequence(&[&[0x80, 1, 7]])),
        ("another key id", "2.5.29.35", sequence(&[&[0x80, 1, 8]])),
        ("another serial", "2.5.29.35", sequence(&[&der(0xa1, &general_name("dirName:CN=root")), &[0x82, 1, 9]])),
        ("constraint met", CONSTRAINTS, permitted("dirName:O=corp", &[])),
        ("constraint broken", CONSTRAINTS, permitted("dirName:O=other", &[])),
        ("constraint with a maximum", CONSTRAINTS, permitted("dirName:O=corp", &[0x81, 1, 1])),
        ("another domain", CONSTRAINTS, permitted("DNS:example.org", &[])),
    ]
}

/// Returns copies of `draft` with one change each.
fn variants(draft: &Draft) -> Vec<(String, Draft)> {
    let (copy, unknown) = (|| draft.clone(), draft.with("1.2.3.4", &[5, 0]));
    let changed = [
        ("plain", copy()),
        ("no extensions", Draft { extensions: Vec::new(), ..copy() }),
        ("version 1", Draft { version: 1, extensions: Vec::new(), ..copy() }),
        ("version 1 with extensions", Draft { version: 1, ..unknown.clone() }),
        ("duplicate extensions", Draft { extensions: [&unknown.extensions[..]; 2].concat(), ..copy() }),
        ("version 1, expires first", Draft { version: 1, years: [2000, 2199], extensions: Vec::new(), ..copy() }),
        ("expires first", Draft { years: [2000, 2199], ..copy() }),
        ("expired", Draft { years: [2000, 2001], ..copy() }),
        ("not valid yet", Draft { years: [2199, 2200], ..copy() }),
        ("no subject", Draft { subject: String::new(), ..copy() }),
        ("P-384", Draft { key: P384, ..copy() }),
        ("Ed25519", Draft { key: ED25519, ..copy() }),
        ("RSA", Draft { key: RSA, ..copy() }),
    ];
    let mut all = Vec::from(changed.map(|(name, draft)| (name.to_owned(), draft)));
    for (name, id, value) in extensions() {
        all.extend([
            (name.to_owned(), draft.with(id, &value)),
            (format!("{name}, critical"), draft.critical(id, &value)),
        ]);
    }
    all
}

/// Every variant at every position.
fn add_variants(rows: &mut Vec<Row>) {
    let [peer, ca, root] = &plain();
    for (name, it) in &variants(peer) {
        rows.push(Row::of(format!("client: {name}"), &[it, ca, root]).unordered());
        for (role, host) in [("client", None), ("server", Some(HOST))] {
            rows.push(Row { host, ..Row::of(format!("{role}: {name}"), &[it, ca, root]) });
            rows.push(Row { host, ..Row::of(format!("pinned {role}: {name}"), &[it, it]) });
        }
    }
    for (name, it) in &variants(ca) {
        let row = || Row::of(format!("intermediate: {name}"), &[peer, it, root]);
        rows.extend([row(), row().unordered()]);
        rows.push(Row::of(
            format!("upper intermediate: {name}"),
            &[peer, &Draft::ca("O=corp/CN=lower ca", 3), it, root],
        ));
        rows.push(Row::of(format!("rolled-over intermediate: {name}"), &[peer, &Draft::ca(&it.subject, 3), it, root]));
        rows.push(Row {
            trusted: vec![it.signed_by(root)],
            ..Row::of(format!("trusted intermediate: {name}"), &[peer, it])
        });
    }
    for (name, it) in &variants(root) {
        let row = || Row::of(format!("root: {name}"), &[peer, ca, it]);
        rows.extend([row(), row().unordered(), Row::of(format!("issuing root: {name}"), &[peer, it]).unordered()]);
    }
}

fn add_name_constraints(rows: &mut Vec<Row>) {
    let [_, ca, root] = &plain();
    #[rustfmt::skip]
    let groups: [(&[&str], &[&str]); 5] = [
        (&["DNS:example.com", "DNS:.example.com", "DNS:a.example.com"], &[
            "CN=alice", "CN=Alice Smith", "CN=a.example.com", "CN=*.example.org", "CN=x/CN=a.example.com", "CN=a.example.com/CN=x",
            "CN=x|DNS:example.com", "CN=x|DNS:A.Example.com", "CN=x|DNS:badexample.com", "CN=x|DNS:*.example.com",
            "CN=x|DNS:a.example.com|DNS:example.org", "CN=x|IP:10.0.0.1", "CN=kafka_client", "CN=012345", "CN=12345678901", "CN=Inc.",
            "CN=-x", "CN=x-", "CN=example.org|DNS:a.example.com|URI:no-scheme",
        ]),
        (&["IP:10.0.0.0/255.0.0.0", "IP:fd00::/ff00::"], &["CN=x", "CN=10.0.0.1", "CN=x|IP:10.0.0.1", "CN=x|IP:11.0.0.1", "CN=x|IP:fd00::1"]),
        (&["email:example.com", "email:.example.com", "email:a@example.com"], &[
            "E=a@example.com", "E=a@example.org|DNS:x", "CN=x|email:A@example.com", "CN=x|email:ba@example.com",
            "CN=x|email:a@b.example.com", "CN=x|email:a@badexample.com",
        ]),
        (&["URI:example.com", "URI:.example.com"], &[
            "CN=x|URI:spiffe://example.com/a", "CN=x|URI:https://u@b.example.com:1/", "CN=x|URI:https://example.com@example.org",
            "CN=x|URI:https://example.org/@example.com", "CN=x|URI:urn:example.com",
        ]),
        (&["dirName:O=my corp", "dirName:O=my corp/CN=x"], &[
            "O=my corp", "O=my corp/CN=x", "O= My  CORP /CN=x", "O(printable)=my corp/CN=x", "O(teletex)=my corp/CN=x", "CN=x/O=my corp",
            "O=ｍy corp/CN=x", "O=other/CN=é", "O=my corp/CN=x|dirName:O=other", "CN=x+O=my corp",
        ]),
    ];
    for (bases, peers) in groups {
        for (base, (kind, tag)) in bases.iter().flat_map(|it| [(it, ("permitted", 0xa0)), (it, ("excluded", 0xa1))]) {
            let ca = ca.critical(CONSTRAINTS, &sequence(&[&der(tag, &sequence(&[&general_name(base)]))]));
            rows.extend(peers.iter().map(|peer| Row::of(format!("{kind} {base}: {peer}"), &[&named(peer), &ca, root])));
        }
    }
}

fn add_policies(rows: &mut Vec<Row>) {
    let [peer, ca, root] = &plain();
    let listing = |draft: &Draft, id| draft.with(POLICIES, &sequence(&[&sequence(&[&oid(id)])]));
    for (name, id, value) in
        extensions().into_iter().filter(|it| ["2.5.29.33", "2.5.29.36", "2.5.29.54"].contains(&it.1))
    {
        let ca = ca.critical("2.5.29.36", &sequence(&[&[0x80, 1, 0]])).with(id, &value);
        for upper in ["1.2.3", "2.5.29.32.0"] {
            for lower in ["1.2.3", "1.2.4", "2.5.29.32.0"] {
                let name = format!("explicit policy with {name}: {lower} below {upper}");
                rows.push(Row::of(name, &[&listing(peer, lower), &listing(&ca, upper), root]));
            }
        }
    }
}

/// Every order of up to three other certificates, and long chains.
fn add_orders(rows: &mut Vec<Row>) {
    let [peer, ca, root] = &plain();
    let pool = [
        ("", None),
        (" ca", Some(ca.signed_by(root))),
        (" expired-ca", Some(Draft { years: [2000, 2001], ..ca.clone() }.signed_by(root))),
        (" self-signed-ca", Some(ca.signed_by(ca))),
        (" root", Some(root.signed_by(root))),
        (" cross-signed-root", Some(root.signed_by(&Draft::ca("CN=old root", 3)))),
    ];
    for number in 0..pool.len().pow(3) {
        let mut row = Row { chain: vec![peer.signed_by(ca)], ..Row::of("order:".to_owned(), &[root]) };
        for (name, certificate) in [0, 1, 2].map(|digit| &pool[number / pool.len().pow(digit) % pool.len()]) {
            row.name.push_str(name);
            row.chain.extend(certificate.clone());
        }
        if rows.iter().all(|it| it.name != row.name) {
            rows.push(row);
        }
    }

    for count in [5, 6] {
        let cas = Vec::from_iter((0..count).map(|index| Draft::ca(&format!("CN=ca {index}"), 3 + index)));
        let path = Vec::from_iter([peer].into_iter().chain(&cas).chain([root]));
        let mut reversed = Row::of(format!("{count} intermediates, reversed"), &path);
        reversed.chain[1..].reverse();
        rows.extend([Row::of(format!("{count} intermediates"), &path), reversed]);
    }
}

/// Issuers that resemble the right one.
fn add_issuers(rows: &mut Vec<Row>) {
    let [peer, ca, root] = &plain();
    let names = [
        "O=corp/CN=issuing ca",
        "O=CORP/CN=issuing  ca",
        "O(printable)=corp/CN=issuing ca",
        "O(teletex)=corp/CN=issuing ca",
        "CN=x",
    ];
    for (subject, key) in names.into_iter().flat_map(|it| [(it, ca.key), (it, 3), (it, RSA)]) {
        for trusted in [ca, root] {
            let chain = vec![peer.signed_by(&Draft::ca(subject, key)), ca.signed_by(root)];
            rows.push(Row {
                chain,
                ..Row::of(format!("issuer {subject} with key {key}, trusting {}", trusted.subject), &[trusted])
            });
        }
    }

    let twin = &Draft::ca(&root.subject, 3);
    let roots = vec![twin.signed_by(twin), root.signed_by(root)];
    rows.push(Row {
        trusted: roots[..1].to_vec(),
        ..Row::of("another root of that name".to_owned(), &[peer, ca, root])
    });
    rows.push(Row { trusted: roots, ..Row::of("two roots of one name".to_owned(), &[peer, ca, root]) });
    rows.push(Row { trusted: vec![peer.signed_by(ca)], ..Row::of("pinned without its CA".to_owned(), &[peer, ca]) });
    for (name, entry) in [("reissued pinned certificate", peer), ("reissued root as peer", root)] {
        rows.push(Row::of(name.to_owned(), &[&Draft { years: [2001, 2201], ..entry.clone() }, entry]));
    }
}

fn add_hosts(rows: &mut Vec<Row>) {
    let [.., root] = &plain();
    #[rustfmt::skip]
    let peers = [
        "CN=a.example.com", "CN=*.example.com", "CN=10.0.0.1", "CN=x/CN=a.example.com", "CN=a.example.com/CN=x", "CN=x+CN=a.example.com",
        "CN=a.example.com|DNS:x", "CN=a.example.com|DNS:10.0.0.1", "CN=a.example.com|IP:10.0.0.1", "CN=x|IP:fd00::1",
        "CN=x|DNS:x|DNS:A.EXAMPLE.com", "CN=x|DNS:*.example.com", "CN=x|DNS:a*.example.com", "CN=x|DNS:*b.example.com",
        "CN=x|DNS:a.*.com", "CN=x|DNS:*.com", "CN=x|DNS:*", "CN=x|DNS:a.example.*", "CN=x|DNS:a.example.com.", "CN=x|DNS:a_b",
    ];
    for text in peers {
        let peer = &named(text);
        for host in [HOST, "ab.example.com", "b.a.example.com", "example.com", "x", "a_b", "10.0.0.1", "fd00::1"] {
            rows.push(Row { host: Some(host), ..Row::of(format!("host {host}: {text}"), &[peer, root]) });
        }
        rows.push(Row { host: Some(HOST), ..Row::of(format!("pinned host {HOST}: {text}"), &[peer, peer]) });
    }
}

/// Certificates that x509-parser reads only in part, or more leniently than Java.
fn add_encodings(rows: &mut Vec<Row>) {
    let [peer, ca, root] = &plain();
    let long_oid = format!("#3082138e06821388{}010c00", "81".repeat(4_999));
    for (name, subject) in [
        ("an RDN that is not a set of attributes", "CN=admin/#0500/O=guests"),
        ("an attribute without a value", "CN=admin+#3005060355040a"),
        ("an attribute with two values", "#300b06035504030c01610c0162"),
        ("a padded OID", "#30090604550480030c0161"),
        ("a truncated OID", "#300806035504830c0161"),
        ("an OID with another tag", "#300804035504030c0161"),
        ("a long OID", &long_oid),
    ] {
        rows.push(Row::of(format!("subject with {name}"), &[&Draft::new(subject, 0), root]));
    }

    let mut row = Row::of("a field after the signature".to_owned(), &[peer, root]);
    row.chain[0] = sequence(&[crate::tls::pkix::content(&row.chain[0]).unwrap(), &[5, 0]]);
    rows.push(row);

    #[rustfmt::skip]
    let names = [
        "email:", "email:a@", "email:a", "octets:12345", "URI:", "URI:example.com", "URI:a:", "URI:1a:b", "URI:https://a/b c",
        "URI:https://a/%zz", "URI:https://a/%20?b#c", "URI:spiffe://a_b/c", "URI:urn:a:b", "URI:https://[::1]/", "dirName:CN=a/#0500",
    ];
    for name in names {
        let alternative = sequence(&[&general_name("DNS:a.example.com"), &general_name(name)]);
        rows.push(Row::of(format!("critical name {name}"), &[&peer.critical(SAN, &alternative), root]));
        for subject in ["CN=x", "CN=a.example.com"] {
            let peer = &Draft::new(subject, 0).with(SAN, &alternative);
            rows.push(Row::of(format!("client {subject} with name {name}"), &[peer, root]));
            rows.push(Row { host: Some(HOST), ..Row::of(format!("server {subject} with name {name}"), &[peer, root]) });
        }

        let excluded = sequence(&[&der(0xa1, &sequence(&[&general_name(name)]))]);
        rows.push(Row::of(format!("critical subtree {name}"), &[peer, &ca.critical(CONSTRAINTS, &excluded), root]));
    }
}
