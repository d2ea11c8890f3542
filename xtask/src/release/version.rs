//! The product's version, which is in the manifest of `packaging/ringlog`, and the places that must agree with it.

use crate::packages::{MANIFEST, read};
use std::path::Path;

/// Each file that repeats the version, with the text before and after it.
const COPIES: [(&str, &str, &str); 3] = [
    ("packaging/helm/ringlog/Chart.yaml", "\nversion: ", "\n"),
    ("packaging/helm/ringlog/Chart.yaml", "\nappVersion: ", "\n"),
    ("packaging/compose.yaml", "localhost/ringlog:", "}"),
];

pub(super) fn product(root: &Path) -> Result<String, String> {
    find(root, MANIFEST, "\nversion = \"", "\"")
}

/// Fails unless the chart and the compose file have the product's version.
pub(crate) fn check_versions(root: &Path) -> Result<(), String> {
    let version = product(root)?;
    for (file, before, after) in COPIES {
        let copy = find(root, file, before, after)?;
        if copy != version {
            return Err(format!(
                "{file} has `{}{copy}`; change it to {version}, as in {MANIFEST}",
                before.trim_start()
            ));
        }
    }
    Ok(())
}

pub(super) fn check_tag(tag: &str, version: &str) -> Result<(), String> {
    if tag.strip_prefix('v') == Some(version) {
        return Ok(());
    }
    Err(format!("the tag is {tag}, but {MANIFEST} has version {version}; tag v{version}, or change the version"))
}

fn find(root: &Path, file: &str, before: &str, after: &str) -> Result<String, String> {
    let text = read(root, file)?;
    let found = text.split_once(before).and_then(|(_, rest)| rest.split_once(after));
    found.map(|(version, _)| version.to_owned()).ok_or_else(|| format!("{file} has no `{}`", before.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn each_stale_copy_of_the_version_is_reported() {
        let root = crate::root();
        let version = product(&root).unwrap();
        check_versions(&root).unwrap();

        for (stale, before, _) in COPIES {
            let copy = tempfile::tempdir().unwrap();
            for file in COPIES.map(|(file, ..)| file).into_iter().chain([MANIFEST]) {
                let text = read(&root, file).unwrap().replace(&format!("{before}{version}"), &format!("{before}0.0.1"));
                fs::create_dir_all(copy.path().join(file).parent().unwrap()).unwrap();
                fs::write(copy.path().join(file), text).unwrap();
            }
            assert!(check_versions(copy.path()).unwrap_err().starts_with(stale));
        }
    }

    #[test]
    fn a_tag_is_v_and_the_version() {
        assert_eq!(check_tag("v1.2.3", "1.2.3"), Ok(()));
        for tag in ["1.2.3", "v1.2", "v1.2.30", "v1.2.3-rc1"] {
            assert!(check_tag(tag, "1.2.3").is_err(), "{tag}");
        }
    }
}
