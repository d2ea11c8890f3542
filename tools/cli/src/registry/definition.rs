//! A schema as the command line names it: a file, its format and its references.

use super::Registry;
use super::register_tree::{self, Applied, IfAbsent};
use super::tree::{Source, Tree};
use crate::failure::Failure;
use clap::Args;
use registry_client::subject::referenced;
use registry_client::{Definition, Reference, VersionSelector};
use schemas::Format;
use serde_json::Value;
use std::path::{Path, PathBuf};

#[derive(Clone, Debug, Args)]
pub(super) struct DefinitionArgs {
    /// The subject, such as orders-value.
    pub(super) subject: String,
    /// The schema.
    file: PathBuf,
    /// avro, protobuf or json [default: from the extension .avsc, .proto or .json].
    #[arg(long = "type", value_name = "TYPE", value_parser = parse_format)]
    format: Option<Format>,
    /// A type name, import path or $ref, and the subject that defines it; may be repeated [default version: the latest].
    #[arg(long = "reference", value_name = "NAME=SUBJECT[:VERSION]", value_parser = parse_reference)]
    references: Vec<ReferenceArg>,
    /// A directory with the imports or Avro types that become its references; may be repeated. `register` registers them first, each
    /// under its import path or full name.
    #[arg(short = 'I', long = "include", value_name = "DIR")]
    includes: Vec<PathBuf>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ReferenceArg {
    pub(super) name: String,
    subject: String,
    version: Option<i32>,
}

impl DefinitionArgs {
    /// Reads the file, and looks up the versions that the references leave open. Also returns the versions of
    /// the files that it depends on in the include paths. The definition lacks the references to absent ones.
    pub(super) fn load(&self, registry: &Registry, if_absent: IfAbsent) -> Result<(Definition, Applied), Failure> {
        let text = read_schema(&self.file)?;
        let extension = self.file.extension().and_then(|it| it.to_str()).map(str::to_ascii_lowercase);
        let format = match (self.format, extension.as_deref()) {
            (Some(format), _) => format,
            (None, Some("avsc")) => Format::Avro,
            (None, Some("proto")) => Format::Protobuf,
            (None, Some("json")) => format_of_json(&text).map_err(|failure| failure.within(&self.file))?,
            (None, _) => {
                let failure = Failure::usage("the extension is not .avsc, .proto or .json").within(&self.file);
                return Err(failure.hint("add --type avro, --type protobuf or --type json"));
            }
        };

        let bound = self.references.iter().map(|it| it.resolve(registry, &self.subject));
        let bound = bound.collect::<Result<Vec<_>, _>>()?;
        if self.includes.is_empty() {
            return Ok((Definition { format, text, references: bound }, Applied::default()));
        }

        let source = Source::new(self.file.clone(), self.subject.clone(), format, text)?;
        let mut tree = Tree::new(&self.includes, bound.iter().map(|it| it.name.clone()).collect())?;
        let names = tree.add_dependencies(&source)?;
        let dependencies = register_tree::apply(registry, &tree, &self.subject, &bound, if_absent)?;
        let references = names.iter().filter_map(|name| dependencies.by_name.get(name).cloned()).collect();
        Ok((Definition { format, text: source.text, references }, dependencies))
    }
}

impl ReferenceArg {
    /// Looks up the latest version, if none is given. `referrer` selects the context.
    pub(super) fn resolve(&self, registry: &Registry, referrer: &str) -> Result<Reference, Failure> {
        let version = match self.version {
            Some(version) => version,
            None => {
                let target = referenced(referrer, &self.subject);
                registry.run(|client| client.version(&target, VersionSelector::Latest))?.version
            }
        };
        Ok(Reference { name: self.name.clone(), subject: self.subject.clone(), version })
    }
}

/// The text of a schema's file. An unreadable one is a usage error, since exit code 1 of `check` is a verdict on the
/// schema.
pub(crate) fn read_schema(path: &Path) -> Result<String, Failure> {
    let text = client::input::read(path).map_err(|error| Failure::usage(error.to_string()).within(path))?;
    // Only `\n` ends a Protobuf comment.
    Ok(client::input::with_unix_line_endings(&text))
}

/// The format of a `.json` file. Avro schemas and bodies of the REST API are saved under that extension too.
fn format_of_json(text: &str) -> Result<Format, Failure> {
    let document = text.parse::<Value>().unwrap_or_default();
    // JSON Schema ignores unknown keywords, so this would register as a schema that accepts everything.
    if document["schema"].is_string() {
        let failure = Failure::usage("this is a request or response of the REST API, not a schema");
        return Err(
            failure.hint("save the text of its field `schema` in a file, or add --type json if it is a JSON Schema")
        );
    }
    let is_avro = matches!(document["type"].as_str(), Some("record" | "enum" | "fixed"));
    Ok(if is_avro { Format::Avro } else { Format::Json })
}

fn parse_format(name: &str) -> Result<Format, &'static str> {
    Format::from_name(name).ok_or("expected avro, protobuf or json")
}

/// A subject can contain colons, as in `:.context:name`, so only a final number is a version.
pub(super) fn parse_reference(text: &str) -> Result<ReferenceArg, &'static str> {
    let parts = text.split_once('=').filter(|(name, rest)| !name.is_empty() && !rest.is_empty());
    let (name, rest) = parts.ok_or("expected NAME=SUBJECT or NAME=SUBJECT:VERSION")?;
    let versioned = rest.rsplit_once(':').and_then(|(subject, number)| Some((subject, number.parse::<i32>().ok()?)));
    let (subject, version) = match versioned {
        Some((_, ..1)) => return Err("versions start at 1"),
        Some((subject, version)) => (subject, Some(version)),
        None => (rest.strip_suffix(":latest").unwrap_or(rest), None),
    };
    Ok(ReferenceArg { name: name.to_owned(), subject: subject.to_owned(), version })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_json_file_is_not_always_a_json_schema() {
        assert_eq!(format_of_json(r#"{"type":"object"}"#).unwrap(), Format::Json);
        assert_eq!(format_of_json(r#"{"type":"record"}"#).unwrap(), Format::Avro);
        assert!(format_of_json(r#"{"schema":"{}"}"#).unwrap_err().message.contains("REST API"));
    }

    #[test]
    fn only_a_final_number_is_a_version() {
        for (text, subject, version) in
            [("a=s", "s", None), ("a=s:2", "s", Some(2)), ("a=:.eu:s", ":.eu:s", None), ("a=s:latest", "s", None)]
        {
            assert_eq!(parse_reference(text), Ok(ReferenceArg { name: "a".into(), subject: subject.into(), version }));
        }
        for text in ["a", "=s", "a=", "a=s:0"] {
            assert!(parse_reference(text).is_err(), "{text}");
        }
    }
}
