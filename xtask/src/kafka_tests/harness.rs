//! Kafka's jars and the compiled Java harness in `.cache/kafka-tests`, each in a directory named by a hash of its sources.

use super::release::Release;
use super::selection::Against;
use super::{SUITE, at};
use crate::check::run;
use std::fs;
use std::hash::{DefaultHasher, Hasher};
use std::path::{Path, PathBuf};
use std::process::{self, Command, Stdio};

/// These JVMs mostly wait: the optimizing compiler and a parallel collector would cost more CPU than they save.
pub(super) const FRUGAL_JVM: [&str; 3] = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData"];

pub(super) struct Harness {
    release: Release,
    libs: PathBuf,
    classes: PathBuf,
    resources: PathBuf,
    /// Of the POM, the sources and the resources.
    pub(super) hash: String,
}

impl Harness {
    pub(super) fn install(root: &Path, release: Release) -> Result<Self, String> {
        let (suite, cache) = (root.join(SUITE), root.join(".cache/kafka-tests"));
        let pom = suite.join(release.pom());
        let libs = cache.join(format!("libs-{}", hash([&pom])?));
        create_once(&libs, |output| {
            let output = format!("-DoutputDirectory={output}");
            run(&suite, "mvn", &["-q", "-B", "-f", release.pom(), "dependency:copy-dependencies", &output], &[])
        })?;

        let (sources, resources) = (files(&suite.join("src"))?, suite.join("resources"));
        let hash = hash(sources.iter().chain(&files(&resources)?).chain([&pom]))?;
        let classes = cache.join(format!("classes-{hash}"));
        create_once(&classes, |output| {
            let jars = format!("{}/*", libs.display());
            let jvm = FRUGAL_JVM.map(|option| format!("-J{option}"));
            let mut args = vec!["-proc:none", "-cp", &jars, "-d", output];
            args.extend(jvm.iter().map(String::as_str));
            args.extend(sources.iter().filter_map(|source| source.strip_prefix(&suite).ok()?.to_str()));
            run(&suite, "javac", &args, &[])
        })?;
        Ok(Self { release, libs, classes, resources, hash })
    }

    /// The order decides whose `KafkaClusterTestKit` is loaded, and so which broker runs.
    pub(super) fn class_path(&self, against: &Against) -> String {
        let (libs, classes, resources) = (self.libs.display(), self.classes.display(), self.resources.display());
        match against {
            Against::Ringlog => format!("{resources}:{classes}:{libs}/*"),
            Against::Kafka => format!("{resources}:{libs}/*:{classes}"),
        }
    }

    /// Without it Mockito starts a second JVM to attach itself, which leaves a socket in `/tmp`.
    pub(super) fn mockito_agent(&self) -> Result<PathBuf, String> {
        let agent = files(&self.libs)?.into_iter().find(|jar| jar.to_string_lossy().contains("/mockito-core-"));
        agent.ok_or_else(|| format!("{}: mockito-core is missing", self.libs.display()))
    }

    /// This release's lines of `classes.txt`, as `Candidates.java` derives them from the jars.
    pub(super) fn candidates(&self) -> Result<String, String> {
        let output = Command::new("java")
            .args(FRUGAL_JVM)
            .args(["-cp", &self.class_path(&Against::Kafka), "ringlog.kafkatests.Candidates"])
            .arg(&self.libs)
            .args(self.release.candidate_args())
            .stderr(Stdio::inherit())
            .output()
            .map_err(|error| format!("java: {error}"))?;
        if !output.status.success() {
            return Err(format!("listing the candidate classes ended with {}", output.status));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

/// Fills `directory` under another name first, so that an interrupted step never looks complete.
fn create_once(directory: &Path, fill: impl FnOnce(&str) -> Result<(), String>) -> Result<(), String> {
    if directory.exists() {
        return Ok(());
    }
    let partial = directory.with_extension(process::id().to_string());
    fs::create_dir_all(&partial).map_err(at(&partial))?;
    let result = fill(&partial.to_string_lossy()).and_then(|()| fs::rename(&partial, directory).map_err(at(directory)));
    let _ = fs::remove_dir_all(&partial);

    // A concurrent run may have been first.
    if directory.exists() { Ok(()) } else { result }
}

pub(super) fn hash(files: impl IntoIterator<Item = impl AsRef<Path>>) -> Result<String, String> {
    let mut hasher = DefaultHasher::new();
    for file in files {
        hasher.write(&fs::read(&file).map_err(at(file.as_ref()))?);
    }
    Ok(format!("{:016x}", hasher.finish()))
}

/// All files below `directory`, sorted.
fn files(directory: &Path) -> Result<Vec<PathBuf>, String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).map_err(at(directory))? {
        let path = entry.map_err(at(directory))?.path();
        found.extend(if path.is_dir() { files(&path)? } else { vec![path] });
    }
    found.sort();
    Ok(found)
}
