//! The inputs to mutate: a target's seeds, inputs that once failed (`regressions/`, committed), and inputs that added
//! coverage in earlier runs on this machine (`corpus/`, not committed).

use std::fs;
use std::path::PathBuf;

use crate::Target;
use crate::mutate::Rng;

/// The size limit of a kept input. Longer ones are slow and rarely add anything.
const KEPT_BYTES_MAX: usize = 64 * 1024;
/// The limit on kept inputs per target.
const KEPT_MAX: usize = 20_000;

/// The inputs of one target.
pub struct Corpus {
    dir: PathBuf,
    inputs: Vec<Vec<u8>>,
}

impl Corpus {
    /// Seeds, regressions, and what earlier runs kept, the shortest first.
    #[must_use]
    pub fn load(target: &Target) -> (Corpus, Vec<Vec<u8>>) {
        let dir = crate_dir().join("corpus").join(target.name);
        let mut kept: Vec<Vec<u8>> = files(&dir);
        kept.sort_by_key(Vec::len);
        let mut inputs = (target.seeds)();
        inputs.extend(regressions(target));
        (Corpus { dir, inputs }, kept)
    }

    /// All inputs.
    #[must_use]
    pub fn inputs(&self) -> &[Vec<u8>] {
        &self.inputs
    }

    /// Picks a random input, favouring recent ones.
    pub fn pick(&self, rng: &mut Rng) -> &[u8] {
        let count = self.inputs.len();
        let newest = if rng.below(2) == 0 { count } else { count.div_ceil(8) };
        &self.inputs[count - 1 - rng.below(newest)]
    }

    /// Adds an input, in memory only.
    pub fn add(&mut self, input: &[u8]) {
        if input.len() <= KEPT_BYTES_MAX && self.inputs.len() < KEPT_MAX {
            self.inputs.push(input.to_vec());
        }
    }

    /// Adds an input and saves it for later runs. A failed write affects only those runs.
    pub fn keep(&mut self, input: &[u8]) {
        let before = self.inputs.len();
        self.add(input);
        if self.inputs.len() > before && fs::create_dir_all(&self.dir).is_ok() {
            let _ = fs::write(self.dir.join(name_of(input)), input);
        }
    }
}

/// Inputs that once broke something.
#[must_use]
pub fn regressions(target: &Target) -> Vec<Vec<u8>> {
    files(&crate_dir().join("regressions").join(target.name))
}

/// Saves a failing input so that it can be rerun, and returns where it is.
#[must_use]
pub fn save_failure(target: &Target, input: &[u8]) -> String {
    let dir = crate_dir().join("artifacts");
    let path = dir.join(format!("{}-{}", target.name, name_of(input)));
    match fs::create_dir_all(&dir).and_then(|()| fs::write(&path, input)) {
        Ok(()) => format!("the input is in {}", path.display()),
        Err(error) => format!("the input could not be saved: {error}"),
    }
}

fn name_of(input: &[u8]) -> String {
    format!("{:08x}-{}", protocol::crc::crc32c(input), input.len())
}

fn crate_dir() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

/// The contents of a directory's files, in name order. Empty if the directory does not exist.
fn files(dir: &PathBuf) -> Vec<Vec<u8>> {
    let mut paths: Vec<_> = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    paths.sort();
    paths.iter().filter_map(|path| fs::read(path).ok()).collect()
}
