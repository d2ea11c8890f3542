//! Parses `.proto` text or a Base64 descriptor, and links it with its dependencies and the built-in files. Nothing is read from disk.

use super::{builtin, print, raw};
use crate::Dependency;
use crate::limits::{DEPTH_MAX, REFERENCE_DEPTH_MAX};
use base64::prelude::{BASE64_STANDARD, Engine};
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, FileDescriptor, ReflectMessage};
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};
use protox::file::{File, FileResolver, GoogleFileResolver};

/// The file name of the schema itself, as other registries have it in a serialized descriptor.
const ROOT: &str = "default";
/// The nesting of brackets. The parts of a dotted name also nest an option's value, and the total must stay within `DEPTH_MAX`.
pub(super) const NESTING_MAX: usize = DEPTH_MAX / 3;
/// The length of a type's full name. The linker copies it for every field, so a long one would multiply the schema's size.
const NAME_BYTES_MAX: usize = 1024;
/// Built-in files extend a chain of references by this much.
const BUILTIN_DEPTH: usize = 4;
const EDITIONS: &str = "Protobuf editions are not supported; use syntax = \"proto3\" or \"proto2\"";

pub(super) fn link(text: &str, dependencies: &[Dependency<'_>]) -> Result<FileDescriptor, String> {
    let mut linker = Linker { pool: DescriptorPool::new(), dependencies, importers: Vec::new() };
    linker.add(ROOT, text)?;
    linker.pool.get_file_by_name(ROOT).ok_or_else(|| "the schema was not linked".to_owned())
}

struct Linker<'a> {
    pool: DescriptorPool,
    dependencies: &'a [Dependency<'a>],
    /// The chain of files whose imports are being linked.
    importers: Vec<String>,
}

impl Linker<'_> {
    fn add(&mut self, name: &str, text: &str) -> Result<(), String> {
        // No `.proto` text is Base64, because every statement has a semicolon or a brace.
        match BASE64_STANDARD.decode(text.trim()) {
            Ok(bytes) if !bytes.is_empty() => {
                let text = self.descriptor_to_text(name, bytes)?;
                self.add_text(name, &text)
            }
            _ => self.add_text(name, text),
        }
    }

    fn add_text(&mut self, name: &str, text: &str) -> Result<(), String> {
        check_text(text).map_err(|(offset, problem)| {
            let line = text.as_bytes()[..offset].split(|&byte| byte == b'\n');
            let (line, column) = line.fold((0, 0), |(count, _), it| (count + 1, it.len() + 1));
            located(&format!("{name}:{line}:{column}: {problem}"))
        })?;
        // Only the `Debug` form of these errors has the position.
        let file = File::from_source(name, text).map_err(|error| located(&format!("{error:?}")))?;
        let file = FileDescriptorProto::from(file);
        self.add_imports(&file)?;
        check_names(&file)?;
        check_map_entries(&file.message_type)?;
        self.pool.add_file_descriptor_proto(file).map_err(|error| located(&format!("{error:?}")))
    }

    /// A descriptor can hold what text cannot. Going through text guarantees that the canonical form parses.
    fn descriptor_to_text(&mut self, name: &str, mut bytes: Vec<u8>) -> Result<String, String> {
        // The last value of a field wins, so this renames the file.
        bytes.extend(FileDescriptorProto { name: Some(name.to_owned()), ..Default::default() }.encode_to_vec());
        let file = FileDescriptorProto::decode(&bytes[..])
            .map_err(|error| format!("the schema is neither .proto text nor a descriptor in Base64: {error}"))?;
        if file.syntax() == "editions" {
            return Err(EDITIONS.to_owned());
        }
        check_descriptor(&file.message_type, 1)?;
        check_names(&file)?;
        // An option in text form would reach its recursive parser without `check_text`.
        if has_uninterpreted_option(&file.transcode_to_dynamic()) {
            return Err("the descriptor has uninterpreted options; send one that a compiler produced".to_owned());
        }
        check_map_entries(&file.message_type)?;
        self.add_imports(&file)?;
        let mut pool = self.pool.clone();
        pool.decode_file_descriptor_proto(&without_source_info(&bytes)[..]).map_err(|error| error.to_string())?;
        let file = pool.get_file_by_name(name).ok_or("the descriptor was not linked")?;
        Ok(print::file(&file, print::Form::Canonical))
    }

    fn add_imports(&mut self, file: &FileDescriptorProto) -> Result<(), String> {
        if self.importers.len() > REFERENCE_DEPTH_MAX + BUILTIN_DEPTH {
            return Err(format!("imports nest deeper than {REFERENCE_DEPTH_MAX} files at {}", file.name()));
        }
        self.importers.push(file.name().to_owned());
        file.dependency.iter().try_for_each(|path| self.import(path))?;
        self.importers.pop();
        Ok(())
    }

    fn import(&mut self, path: &str) -> Result<(), String> {
        if self.importers.iter().any(|it| it == path) {
            return Err(format!("\"{path}\" imports itself, directly or indirectly"));
        }
        if self.pool.get_file_by_name(path).is_some() {
            return Ok(());
        }
        // Clients also register the well-known types as references. Decoding relies on their shape, so ours take precedence.
        if let Ok(file) = GoogleFileResolver::new().open_file(path) {
            let file = FileDescriptorProto::from(file);
            self.add_imports(&file)?;
            return self.pool.add_file_descriptor_proto(file).map_err(|error| error.to_string());
        }
        if let Some(dependency) = self.dependencies.iter().find(|it| it.name == path) {
            return self.add(path, dependency.text);
        }
        let text = builtin::text(path);
        self.add_text(
            path,
            &text.ok_or_else(|| format!("the import \"{path}\" is not found; add a reference with that name"))?,
        )
    }
}

/// Spells out a position in the schema itself, whose file name means nothing to its author.
fn located(error: &str) -> String {
    // `protox` has this message for an import with a URL, an absolute path or `..` too.
    let error = &error.replace("invalid group name", "invalid group name or import; an import must name a reference");
    match error.splitn(4, ':').collect::<Vec<_>>()[..] {
        [ROOT, line, column, problem] => format!("line {line}, column {column}:{problem}"),
        _ => error.to_owned(),
    }
}

/// Rejects editions, and nesting that would overflow the stack of the parser of options. The error has the offset.
fn check_text(text: &str) -> Result<(), (usize, String)> {
    let bytes = text.as_bytes();
    let (mut at, mut depth, mut dots, mut is_first) = (0, 0_usize, 0, true);
    while let Some(&byte) = bytes.get(at) {
        let rest = &bytes[at..];
        let past = |end: &[u8], from: usize| {
            rest[from..].windows(end.len()).position(|it| it == end).map_or(rest.len(), |it| from + it + end.len())
        };
        let mut length = 1;
        match rest {
            [b'/', b'/', ..] | [b'#', ..] => length = past(b"\n", 1),
            [b'/', b'*', ..] => length = past(b"*/", 2),
            [b'"' | b'\'', ..] => {
                while let Some(&next) = rest.get(length).filter(|&&it| it != byte && it != b'\n') {
                    length += if next == b'\\' { 2 } else { 1 };
                }
                length += 1;
            }
            _ if byte.is_ascii_whitespace() => {}
            _ if std::mem::take(&mut is_first) && rest.starts_with(b"edition") => {
                return Err((at, EDITIONS.to_owned()));
            }
            [b'{' | b'[' | b'<', ..] => (depth, dots) = (depth + 1, 0),
            [b'}' | b']' | b'>', ..] => depth = depth.saturating_sub(1),
            [b'.', ..] => dots += 1,
            [b';' | b'=' | b',' | b':', ..] => dots = 0,
            _ => {}
        }
        // A fully qualified name has a package before its nested messages.
        if depth > NESTING_MAX || dots > DEPTH_MAX / 2 {
            return Err((at, format!("it nests deeper than {NESTING_MAX} levels")));
        }
        at += length;
    }
    Ok(())
}

/// Rejects messages that nest deeper than text can.
fn check_descriptor(messages: &[DescriptorProto], depth: usize) -> Result<(), String> {
    if depth > NESTING_MAX && !messages.is_empty() {
        return Err(format!("the descriptor nests deeper than {NESTING_MAX} levels"));
    }
    messages.iter().try_for_each(|it| check_descriptor(&it.nested_type, depth + 1))
}

fn check_names(file: &FileDescriptorProto) -> Result<(), String> {
    fn longest(messages: &[DescriptorProto], enums: &[EnumDescriptorProto]) -> usize {
        let messages = messages.iter().map(|it| it.name().len() + 1 + longest(&it.nested_type, &it.enum_type));
        messages.chain(enums.iter().map(|it| it.name().len() + 1)).max().unwrap_or(0)
    }
    let services = file.service.iter().map(|it| it.name().len() + 1);
    if file.package().len() + services.fold(longest(&file.message_type, &file.enum_type), usize::max) > NAME_BYTES_MAX {
        return Err(format!(
            "a full name is longer than {NAME_BYTES_MAX} bytes; shorten the package or the type's name"
        ));
    }
    Ok(())
}

fn has_uninterpreted_option(descriptor: &DynamicMessage) -> bool {
    descriptor.fields().any(|(field, value)| {
        let items = value.as_list().unwrap_or(std::slice::from_ref(value));
        field.name() == "uninterpreted_option"
            || items.iter().filter_map(|it| it.as_message()).any(has_uninterpreted_option)
    })
}

/// `prost-reflect` panics on a map whose entry is not a key and a value, and text can declare one with `option map_entry`.
fn check_map_entries(messages: &[DescriptorProto]) -> Result<(), String> {
    use prost_types::field_descriptor_proto::{Label, Type};
    for message in messages {
        let is_valid = matches!(&message.field[..], [key, value]
            if (key.number(), value.number()) == (1, 2)
                && key.type_name().is_empty()
                && !matches!(key.r#type(), Type::Double | Type::Float | Type::Bytes)
                && key.label() != Label::Repeated
                && value.label() != Label::Repeated);
        if let Some(options) = &message.options {
            let is_explicit =
                options.uninterpreted_option.iter().flat_map(|it| &it.name).any(|it| it.name_part == "map_entry");
            if is_explicit || (options.map_entry() && !is_valid) {
                return Err(format!(
                    "{} is not a valid map entry; declare the field as map<key, value>",
                    message.name()
                ));
            }
        }
        check_map_entries(&message.nested_type)?;
    }
    Ok(())
}

/// An encoded `FileDescriptorProto` without its positions and comments. Decoding it with `prost` would also drop custom options.
pub(super) fn without_source_info(mut file: &[u8]) -> Vec<u8> {
    const SOURCE_CODE_INFO: u32 = 9;
    let mut kept = Vec::new();
    loop {
        let before = file;
        match raw::field(&mut file) {
            Some((SOURCE_CODE_INFO, _)) => {}
            Some(_) => kept.extend(&before[..before.len() - file.len()]),
            None => return [&kept, before].concat(),
        }
    }
}
