//! Compares the rules with Kafka's `KerberosShortNamer` on generated rules and principals, valid and invalid.

use super::Rules;
use skips::Need;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const CASES: usize = 10_000;
/// Compiling a list of rules takes most of the time, so each is tried with several principals.
const CASES_PER_LIST: usize = 4;

const NAMES: &[&str] =
    &["alice", "Alice", "kafka", "app-7", "a.b", "svc_01", "jörg", "ÅSA", "x٣", "HOST$", "aa", "a b", "İß", ""];
const HOSTS: &[&str] = &["host", "b1.example.com", "B-2.Example.com", "admin", "10.0.0.1", ""];
const REALMS: &[&str] = &["HOME", "HOME", "HOME", "AD.EXAMPLE.COM", "home", "OTHER", ""];
const FORMATS: &[&str] =
    &["$1", "$1", "$1", "$1@$0", "$1@$0", "$1-$0", "$1.$2", "$1/$2@$0", "$2", "u_$1$1", "$01", "fixed", "", "$", "$3"];
/// Pieces of patterns that can be repeated.
const ATOMS: &[&str] = &[
    ".",
    ".",
    ".",
    "a",
    "@",
    "-",
    "ö",
    r"\.",
    r"\$",
    r"\@",
    r"\w",
    r"\W",
    r"\d",
    r"\D",
    r"\s",
    r"\S",
    "[a-z]",
    "[^@]",
    "[A-Z0-9]",
    r"[\w-.]",
    r"[^\d]",
    r"[\W]",
    "[a-z&&[^k]]",
    r"\p{Alpha}",
    r"\p{Lower}",
    r"\P{Upper}",
    r"\p{L}",
    r"\p{Punct}",
    r"\x61",
];
const GROUPS: &[&str] = &["(.)", "(a|k)", r"(\w+)", "([^@]*)", "(?<n>[a-z]+)", "(?:a.)", "(x)", "(.*)"];
const REPEATS: &[&str] = &["", "", "", "*", "+", "?", "*?", "+?", "{2}", "++"];
const WHOLE: &[&str] =
    &[".*", ".*", ".*@HOME", r".*@AD\.EXAMPLE\.COM", "@.*", "kafka|alice", r"\Qa.b\E.*", "^.*$", "^", "$"];
const ASSERTIONS: &[&str] = &["(?=a)", "(?!k).", "(?<=a).", r"(.)\1", "(?i)ALICE", "(", "[a", "a)"];
const REPLACEMENTS: &[&str] =
    &["", "", "", "x", "_", "User", "$0", "$1", "$1", "<$1$2>", "$10", "$01", "${n}", r"\$1", "@", "$", "$x", "\\"];
const ENDINGS: &[&str] = &["", "", "", "", "", "/", "L", "/L", "U", "/U"];
/// Real lists end with rules that take the remaining principals.
const FALLBACKS: &[&str] = &["", "DEFAULT", "DEFAULT", "RULE:[1:$1],RULE:[2:$1]"];
const BROKEN: &[&str] = &[
    "default",
    "DEFAULT/L",
    "RULE:",
    "RULE:[:$1]",
    "RULE:[+1:$1]",
    "RULE:[1$1]",
    "RULE:[1:$1",
    "RULE:[1:$1](a",
    "RULE:[1:$1]((a))",
    "RULE:[1:$1]s/a/b",
    "RULE:[1:$1]g",
    "RULE:[1:$1]//L",
    "RULE:[1:$1]LU",
    "RULE:[4294967297:$1]",
    "RULE:[1:$1] s/a/b/",
];

/// A linear congruential generator.
struct Generator(u64);

impl Generator {
    fn below(&mut self, count: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % count
    }

    fn pick(&mut self, choices: &[&'static str]) -> &'static str {
        choices[self.below(choices.len())]
    }

    fn principal(&mut self) -> String {
        let (name, host, realm) = (self.pick(NAMES), self.pick(HOSTS), self.pick(REALMS));
        match self.below(40) {
            0 => format!("{name}/{host}"),
            1 => format!("{name}/{host}/more@{realm}"),
            2 => format!("{name}\\@corp@{realm}"),
            3..20 => format!("{name}/{host}@{realm}"),
            _ => format!("{name}@{realm}"),
        }
    }

    fn atoms(&mut self) -> String {
        (0..=self.below(2)).flat_map(|_| [self.pick(ATOMS), self.pick(REPEATS)]).collect()
    }

    fn rule(&mut self) -> String {
        match self.below(50) {
            0 => return self.pick(BROKEN).to_owned(),
            1..10 => return "DEFAULT".to_owned(),
            _ => {}
        }
        let filter = match self.below(5) {
            0 => format!("({})", self.pick(WHOLE)),
            1 => format!("({}.*)", self.atoms()),
            2 => format!("({})", self.atoms()),
            _ => String::new(),
        };
        let pattern = match self.below(12) {
            0..3 => Some(self.pick(WHOLE).to_owned()),
            3..5 => Some(self.atoms()),
            5..8 => Some([self.pick(GROUPS), self.pick(&["", "?"]), &self.atoms(), self.pick(&["", "(.*)"])].concat()),
            8 => Some(self.pick(ASSERTIONS).to_owned()),
            _ => None,
        };
        let substitution = pattern.map(|it| format!("s/{it}/{}/{}", self.pick(REPLACEMENTS), self.pick(&["", "g"])));
        let (count, format) = (self.pick(&["1", "1", "1", "2", "2", "2", "02", "0", "3"]), self.pick(FORMATS));
        format!("RULE:[{count}:{format}]{filter}{}{}", substitution.unwrap_or_default(), self.pick(ENDINGS))
    }
}

#[test]
#[ignore = "full tier: needs Kafka's jars"]
fn principals_map_as_in_kafka() {
    let cache = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../.cache");
    let jars = std::env::var_os("RINGLOG_CACHE").map_or(cache, PathBuf::from).join("kafka-4.4/libs");
    if !skips::require(Need::Program { name: "javac", package: "openjdk-25-jdk-headless" }) {
        return;
    } else if !jars.exists() {
        return skips::skip("needs the jars of Kafka 4.4 (cargo xtask install)");
    }

    let (mut generator, mut cases, mut ours) = (Generator(89), Vec::new(), Vec::new());
    for _ in 0..CASES / CASES_PER_LIST {
        let mut list = Vec::from_iter((0..=generator.below(3)).map(|_| generator.rule()));
        list.extend(generator.pick(FALLBACKS).split_terminator(',').map(str::to_owned));
        let rules = Rules::parse(&Vec::from_iter(list.iter().map(String::as_str)));
        for principal in (0..CASES_PER_LIST).map(|_| generator.principal()) {
            cases.push(format!("{principal}\t{}", list.join("\t")));
            ours.push(match rules.as_ref().map(|it| it.apply(&principal, "HOME")) {
                Ok(Ok(user)) => format!("={user}"),
                Ok(Err(_)) => "refused".to_owned(),
                Err(_) => "invalid".to_owned(),
            });
        }
    }
    let verdicts = kafka(&jars, &cases);
    assert_eq!(verdicts.len(), CASES);

    let differing = (0..CASES).filter(|at| ours[*at] != verdicts[*at]);
    let differences =
        Vec::from_iter(differing.map(|at| format!("{}: Kafka {}, we {}", cases[at], verdicts[at], ours[at])));
    assert!(differences.is_empty(), "{} differences:\n{}", differences.len(), differences.join("\n"));

    // A broken generator would make both refuse everything.
    for (start, count_min) in [("=", CASES / 3), ("refused", CASES / 10), ("invalid", CASES / 50)] {
        assert!(verdicts.iter().filter(|it| it.starts_with(start)).count() >= count_min, "too few are {start}");
    }
}

fn kafka(jars: &Path, cases: &[String]) -> Vec<String> {
    let java = Command::new("java")
        .args(["-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-cp"])
        .arg(jars.join("*"))
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/src/kerberos/rules/Oracle.java"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();

    // It reads all input before it writes, so the pipes cannot deadlock.
    java.stdin.as_ref().unwrap().write_all(cases.join("\n").as_bytes()).unwrap();
    let output = java.wait_with_output().unwrap();
    assert!(output.status.success());
    String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect()
}
