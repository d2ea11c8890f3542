//! Finds the files that `.proto` and `.avsc` files depend on, and orders them. It sends no request, so a missing import
//! or a cycle is reported before anything is registered.

use super::read_schema;
use crate::failure::{Failure, Outcome};
use client::text::escaped;
use schemas::limits::REFERENCE_DEPTH_MAX;
use schemas::{Format, Outline};
use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

/// A schema's file.
#[derive(Clone, Debug)]
pub(super) struct Source {
    pub(super) path: PathBuf,
    /// Its import path or Avro full name. As in Confluent's serializers, that is also its subject.
    pub(super) name: String,
    pub(super) format: Format,
    pub(super) text: String,
    outline: Outline,
}

/// Files in the order in which they can be registered.
#[derive(Debug)]
pub(super) struct Tree {
    includes: Vec<PathBuf>,
    /// The names that `--reference` binds. No file is needed for them.
    bound: Vec<String>,
    /// The `.avsc` files of the include paths, once one is needed.
    avro: Option<Vec<Source>>,
    /// The names of the files whose dependencies are being added.
    chain: Vec<String>,
    /// The paths in `files`, by name.
    added: BTreeMap<String, PathBuf>,
    /// Each file with the names of those that it references, which come before it.
    pub(super) files: Vec<(Source, Vec<String>)>,
}

impl Source {
    /// `name` is used unless the schema has one of its own.
    pub(super) fn new(path: PathBuf, name: String, format: Format, text: String) -> Result<Source, Failure> {
        let outline = match format {
            Format::Protobuf => Outline::of_protobuf(&text),
            Format::Avro => Outline::of_avro(&text).map_err(|error| Failure::failed(error.0).within(&path))?,
            Format::Json => {
                let failure = Failure::usage("--include is for Avro and Protobuf").within(&path);
                return Err(failure.hint("bind each $ref with --reference"));
            }
        };
        Ok(Source { name: outline.name.clone().unwrap_or(name), path, format, text, outline })
    }

    fn read(path: PathBuf, include: &Path, format: Format) -> Result<Source, Failure> {
        let name = path.strip_prefix(include).unwrap_or(&path).to_string_lossy().into_owned();
        let text = read_schema(&path)?;
        Source::new(path, name, format, text)
    }
}

impl Tree {
    pub(super) fn new(includes: &[PathBuf], bound: Vec<String>) -> Result<Tree, Failure> {
        let includes = includes.iter().map(|it| directory(it)).collect::<Result<_, _>>()?;
        Ok(Tree { includes, bound, avro: None, chain: Vec::new(), added: BTreeMap::new(), files: Vec::new() })
    }

    /// Adds all files below `dir`. As in `protoc`, each is named relative to the first include path that contains it.
    pub(super) fn add_directory(&mut self, dir: &Path) -> Outcome {
        let (root, mut found) = (directory(dir)?, Vec::new());
        list_schemas(&root, &mut found)?;
        if found.is_empty() {
            return Err(Failure::usage("there is no .proto or .avsc file in it").within(dir));
        }
        for (path, format) in found {
            let include = self.includes.iter().find(|it| path.starts_with(it)).unwrap_or(&root);
            let source = Source::read(path, include, format)?;
            if format != Format::Protobuf || !Outline::is_built_in(&source.name) {
                self.add(source)?;
            }
        }
        Ok(())
    }

    /// Adds all that `source` depends on, and returns the names of its direct references.
    pub(super) fn add_dependencies(&mut self, source: &Source) -> Result<Vec<String>, Failure> {
        let mut names = Vec::new();
        for needed in &source.outline.needs {
            let name = if self.bound.contains(needed) {
                needed.clone()
            } else {
                let found = match source.format {
                    Format::Protobuf => self.find_import(source, needed)?,
                    Format::Avro | Format::Json => self.find_type(source, needed)?,
                };
                let name = found.name.clone();
                self.add(found)?;
                name
            };
            if !names.contains(&name) {
                names.push(name);
            }
        }
        Ok(names)
    }

    fn add(&mut self, source: Source) -> Outcome {
        match self.added.get(&source.name) {
            Some(path) if *path == source.path => return Ok(()),
            Some(path) => {
                let message = format!("{} is also the name of {}", escaped(&source.name), path.display());
                return Err(Failure::failed(message).within(&source.path).hint("rename or remove one of them"));
            }
            None => {}
        }
        if let Some(start) = self.chain.iter().position(|it| *it == source.name) {
            let cycle = escaped(format!("{} -> {}", self.chain[start..].join(" -> "), source.name));
            let failure = Failure::failed(format!("these schemas depend on each other: {cycle}"));
            return Err(failure.hint("references cannot form a cycle; move the types that form it into one file"));
        }
        if self.chain.len() > REFERENCE_DEPTH_MAX {
            let message = format!("the chain of references to it is longer than {REFERENCE_DEPTH_MAX}");
            return Err(Failure::failed(message).within(&source.path));
        }

        self.chain.push(source.name.clone());
        let references = self.add_dependencies(&source)?;
        self.chain.pop();
        self.added.insert(source.name.clone(), source.path.clone());
        self.files.push((source, references));
        Ok(())
    }

    fn find_import(&self, importer: &Source, import: &str) -> Result<Source, Failure> {
        if !Path::new(import).components().all(|it| matches!(it, Component::Normal(_))) {
            let message =
                format!("the import {} must be relative to an include path, without . or ..", escaped(import));
            return Err(Failure::failed(message).within(&importer.path));
        }
        match self.includes.iter().find(|it| it.join(import).is_file()) {
            Some(include) => Source::read(include.join(import), include, Format::Protobuf),
            None => Err(self.missing(importer, "import", import)),
        }
    }

    /// A file that is named after the type takes precedence over those that define it inline.
    fn find_type(&mut self, user: &Source, name: &str) -> Result<Source, Failure> {
        if self.avro.is_none() {
            self.avro = Some(self.read_avro_files()?);
        }
        let all = self.avro.as_deref().unwrap_or_default();
        let defining = |name: &str| {
            let mut files = Vec::from_iter(all.iter().filter(|it| it.outline.defines.iter().any(|own| own == name)));
            if files.iter().any(|it| it.name == name) {
                files.retain(|it| it.name == name);
            }
            files
        };
        let mut files = defining(name);
        if files.is_empty() {
            // Java also looks in the null namespace.
            files = defining(name.rsplit('.').next().unwrap_or(name));
        }

        match files[..] {
            [] => Err(self.missing(user, "type", name)),
            [only] => Ok(only.clone()),
            [one, other, ..] => {
                let (name, one, other) = (escaped(name), one.path.display(), other.path.display());
                let failure = Failure::failed(format!("the type {name} is defined in both {one} and {other}"));
                Err(failure.within(&user.path).hint("define it in one file of its own"))
            }
        }
    }

    fn read_avro_files(&self) -> Result<Vec<Source>, Failure> {
        let mut sources: BTreeMap<PathBuf, Source> = BTreeMap::new();
        for include in &self.includes {
            let mut found = Vec::new();
            list_schemas(include, &mut found)?;
            // Include paths can overlap.
            found.retain(|(path, format)| *format == Format::Avro && !sources.contains_key(path));
            for (path, format) in found {
                sources.insert(path.clone(), Source::read(path, include, format)?);
            }
        }
        Ok(sources.into_values().collect())
    }

    fn missing(&self, user: &Source, kind: &str, name: &str) -> Failure {
        let (name, includes) = (escaped(name), client::text::joined(self.includes.iter().map(|it| it.display()), ", "));
        Failure::failed(format!("the {kind} {name} is not found in {includes}"))
            .within(&user.path)
            .hint(format!("add --include DIR, or --reference {name}=SUBJECT if it is registered already"))
    }
}

/// The canonical path, so that a file has the same one however it is reached.
fn directory(path: &Path) -> Result<PathBuf, Failure> {
    let canonical = path.canonicalize().map_err(|error| Failure::usage(error.to_string()).within(path))?;
    if canonical.is_dir() { Ok(canonical) } else { Err(Failure::usage("this is not a directory").within(path)) }
}

/// Appends the schemas below `dir`, sorted by path. It skips hidden entries, and links to directories, which can loop.
fn list_schemas(dir: &Path, found: &mut Vec<(PathBuf, Format)>) -> Outcome {
    let entries = std::fs::read_dir(dir).and_then(|entries| entries.collect::<Result<Vec<_>, _>>());
    let mut entries = entries.map_err(|error| Failure::usage(error.to_string()).within(dir))?;
    entries.retain(|entry| !entry.file_name().to_string_lossy().starts_with('.'));
    entries.sort_by_key(std::fs::DirEntry::file_name);

    for entry in entries {
        let path = entry.path();
        let extension = path.extension().and_then(|it| it.to_str()).map(str::to_ascii_lowercase);
        match extension.as_deref() {
            _ if entry.file_type().is_ok_and(|it| it.is_dir()) => list_schemas(&path, found)?,
            Some("proto") => found.push((path, Format::Protobuf)),
            Some("avsc") => found.push((path, Format::Avro)),
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The files in order, each with its references, or the error.
    fn plan(files: &[(&str, &str)]) -> String {
        let dir = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = dir.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        let mut tree = Tree::new(&[dir.path().to_owned()], vec!["bound.proto".to_owned()]).unwrap();
        match tree.add_directory(dir.path()) {
            Ok(()) => Vec::from_iter(tree.files.iter().map(|(it, names)| format!("{}({})", it.name, names.join(" "))))
                .join(" "),
            Err(failure) => failure.message,
        }
    }

    #[test]
    fn a_file_follows_its_imports() {
        let files = [
            ("a.proto", "import 'x/b.proto'; import 'x/c.proto'; import 'google/protobuf/any.proto';"),
            ("google/protobuf/any.proto", ""),
            ("x/b.proto", "import 'x/c.proto'; import 'bound.proto';"),
            ("x/c.proto", ""),
        ];
        assert_eq!(plan(&files), "x/c.proto() x/b.proto(x/c.proto bound.proto) a.proto(x/b.proto x/c.proto)");
    }

    #[test]
    fn an_inline_type_is_referenced_through_its_file() {
        let inline =
            r#"{"type": "record", "name": "n.B", "fields": [{"name": "f", "type": {"type": "fixed", "name": "F"}}]}"#;
        let files = [("a.avsc", r#"["n.F", "n.B"]"#), ("b.avsc", inline)];
        assert_eq!(plan(&files), "n.B() a.avsc(n.B)");

        let own = ("c.avsc", r#"{"type": "fixed", "name": "n.F"}"#);
        assert_eq!(plan(&[files[0], files[1], own]), "n.F() n.B() a.avsc(n.F n.B)");
    }

    #[test]
    fn a_broken_tree_is_explained() {
        let check = |files: &[(&str, &str)], expected: &str| {
            let message = plan(files);
            assert!(message.contains(expected), "{message}");
        };
        let fixed = r#"{"type": "fixed", "name": "F"}"#;
        check(&[("a.proto", "import 'b.proto';"), ("b.proto", "import 'a.proto';")], "a.proto -> b.proto -> a.proto");
        check(&[("a.proto", "import 'b.proto';")], "a.proto: the import b.proto is not found in ");
        check(&[("a.proto", "import '../b.proto';")], "must be relative to an include path");
        check(&[("a.avsc", r#""F""#)], "a.avsc: the type F is not found in ");
        check(&[("a.avsc", r#""F""#), ("b.avsc", fixed), ("c.avsc", fixed)], "the type F is defined in both");
        check(&[("b.avsc", fixed), ("c.avsc", fixed)], "c.avsc: F is also the name of ");
        check(&[("a.avsc", "{")], "a.avsc: the schema is not valid JSON");
        check(&[("a.txt", "")], "there is no .proto or .avsc file");
    }
}
