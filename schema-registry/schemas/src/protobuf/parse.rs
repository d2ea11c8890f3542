//! Parses `.proto` text or a Base64 descriptor, and links it with its dependencies and the built-in files. Nothing is read from disk.

use super::files::Files;
use super::{builtin, check, dialect, print, raw};
use crate::limits::{DEPTH_MAX, REFERENCE_DEPTH_MAX, TOTAL_BYTES_MAX};
use crate::{Dependency, Strictness};
use base64::prelude::{BASE64_STANDARD, Engine};
use prost::Message;
use prost_reflect::{DescriptorError, DescriptorPool, FileDescriptor};
use prost_types::FileDescriptorProto;
use protox::file::{File, FileResolver, GoogleFileResolver};

/// The file name of the schema itself, as other registries have it in a serialized descriptor.
pub(super) const ROOT: &str = "default";
/// The nesting of brackets. The parts of a dotted name also nest an option's value, and the total must stay within `DEPTH_MAX`.
pub(super) const NESTING_MAX: usize = DEPTH_MAX / 3;
/// Built-in files extend a chain of references by this much.
const BUILTIN_DEPTH: usize = 4;
/// The length of a comment or a string that the lexer can take in any alphabet.
const UNESCAPED_BYTES_MAX: usize = 256;
/// `protox` 0.10 has no grammar for editions, and `prost-reflect` 0.16 does not resolve the features that decide a field's encoding.
const EDITIONS: &str = "Protobuf editions are not supported; use syntax = \"proto3\" or \"proto2\"";

pub(super) fn link(
    text: &str,
    dependencies: &[Dependency<'_>],
    strictness: Strictness,
) -> Result<(FileDescriptor, Files), String> {
    let mut linker = Linker {
        files: Files::default(),
        pool: DescriptorPool::new(),
        dependencies,
        strictness,
        importers: Vec::new(),
        extensions: check::Extensions::default(),
        imports: check::Imports::default(),
        printed_bytes: 0,
    };
    linker.add(ROOT, text)?;
    Ok((linker.pool.get_file_by_name(ROOT).ok_or("the schema was not linked")?, linker.files))
}

struct Linker<'a> {
    pool: DescriptorPool,
    /// The files of `pool`.
    files: Files,
    dependencies: &'a [Dependency<'a>],
    /// The chain of files whose imports are being linked.
    importers: Vec<String>,
    strictness: Strictness,
    extensions: check::Extensions,
    imports: check::Imports,
    /// The size of the text that descriptors have expanded to.
    printed_bytes: usize,
}

impl Linker<'_> {
    fn add(&mut self, name: &str, text: &str) -> Result<(), String> {
        // No `.proto` text is Base64, because every statement has a semicolon or a brace.
        match BASE64_STANDARD.decode(text.trim()) {
            Ok(bytes) if !bytes.is_empty() => {
                let text = self.descriptor_to_text(name, &bytes)?;
                self.printed_bytes += text.len();
                if self.printed_bytes > TOTAL_BYTES_MAX {
                    return Err(format!("the descriptor has more than {TOTAL_BYTES_MAX} bytes as text"));
                }
                self.add_text(name, &text)
            }
            _ => self.add_text(name, text),
        }
    }

    fn add_text(&mut self, name: &str, text: &str) -> Result<(), String> {
        let text = prepare_text(text).map_err(|(offset, problem)| {
            let line = text.as_bytes()[..offset].split(|&byte| byte == b'\n');
            let (line, column) = line.fold((0, 0), |(count, _), it| (count + 1, it.len() + 1));
            located(&format!("{name}:{line}:{column}: {problem}"))
        })?;
        let written = parse_text(name, &text)?;
        // With positions, the linker would search all of them for every option and every error.
        let mut file = FileDescriptorProto { source_code_info: None, ..written.clone() };
        if dialect::is_descriptor_proto(&file) {
            file = FileDescriptorProto { source_code_info: None, ..parse_text(name, &descriptor_proto_text()?)? };
        } else {
            dialect::arrange_map_entries(&mut file.message_type);
            check::file(&file)?;
        }
        self.add_imports(&file)?;
        if dialect::import_meta(&mut file, &self.pool) {
            self.add_imports(&file)?;
        }
        // A dependency has been registered already, so it is a stored schema.
        if self.strictness == Strictness::Stored || name != ROOT {
            dialect::drop_undeclared_options(&mut file, &self.extensions);
        }
        dialect::interpret_non_finite(&mut file);
        self.extensions.add(&file)?;
        self.pool.add_file_descriptor_proto(self.files.push(&file)?).map_err(|error| link_error(&error, &written))
    }

    /// A descriptor can hold what text cannot. Going through text guarantees that the canonical form parses.
    fn descriptor_to_text(&mut self, name: &str, bytes: &[u8]) -> Result<String, String> {
        let malformed = "the schema is neither .proto text nor a descriptor in Base64";
        let mut bytes = without_source_info(bytes).ok_or(malformed)?;
        let mut file = FileDescriptorProto::decode(&bytes[..]).map_err(|error| format!("{malformed}: {error}"))?;
        // The linker panics on a syntax that it does not know, and an empty one is among those.
        let syntax = match file.syntax() {
            "" | "proto2" => "proto2",
            "proto3" => "proto3",
            "editions" => return Err(EDITIONS.to_owned()),
            _ => return Err("the descriptor's syntax is neither \"proto3\" nor \"proto2\"".to_owned()),
        };
        // The last value of a field wins, so this renames the file.
        file.name = Some(name.to_owned());
        let overrides =
            FileDescriptorProto { name: file.name.clone(), syntax: Some(syntax.to_owned()), ..Default::default() };
        bytes.extend(overrides.encode_to_vec());
        if dialect::is_descriptor_proto(&file) {
            return descriptor_proto_text();
        }
        check::compiled(&mut file)?;
        check::file(&file)?;
        self.add_imports(&file)?;
        self.extensions.check(&file)?;
        let mut pool = self.pool.clone();
        pool.decode_file_descriptor_proto(&bytes[..]).map_err(|error| error.to_string())?;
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
        self.imports.add(file)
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
            let file = FileDescriptorProto { source_code_info: None, ..file.into() };
            self.add_imports(&file)?;
            self.pool.add_file_descriptor_proto(self.files.push(&file)?).map_err(|error| error.to_string())?;
            self.files.share_last();
            return Ok(());
        }
        if let Some(dependency) = self.dependencies.iter().find(|it| it.name == path) {
            return self.add(path, dependency.text);
        }
        let text = builtin::text(path);
        self.add_text(
            path,
            &text.ok_or_else(|| format!("the import \"{path}\" is not found; add a reference with that name"))?,
        )?;
        self.files.share_last();
        Ok(())
    }
}

/// The text of the built-in `descriptor.proto`. It replaces a client's copy, because the linker panics if options have other types.
fn descriptor_proto_text() -> Result<String, String> {
    let file =
        GoogleFileResolver::new().open_file("google/protobuf/descriptor.proto").map_err(|error| error.to_string())?;
    let mut pool = DescriptorPool::new();
    pool.add_file_descriptor_proto(FileDescriptorProto { source_code_info: None, ..file.into() })
        .map_err(|error| error.to_string())?;
    let file = pool.files().next().ok_or("descriptor.proto was not linked")?;
    Ok(print::file(&file, print::Form::Canonical))
}

fn parse_text(name: &str, text: &str) -> Result<FileDescriptorProto, String> {
    // Only the `Debug` form of these errors has the position.
    File::from_source(name, text).map(Into::into).map_err(|error| located(&format!("{error:?}")))
}

/// A linker's error with its position in the file as it was written.
fn link_error(error: &DescriptorError, written: &FileDescriptorProto) -> String {
    let path = dialect::written_path(written, error.path().unwrap_or_default());
    let mut locations = written.source_code_info.iter().flat_map(|it| &it.location);
    match locations.find(|it| it.path == path).map(|it| &it.span[..]) {
        Some([line, column, ..]) => located(&format!("{}:{}:{}: {error}", written.name(), line + 1, column + 1)),
        _ => error.to_string(),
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
///
/// The lexer recurses for each byte beyond ASCII in a comment or a string, so the result has those bytes as escapes.
fn prepare_text(text: &str) -> Result<String, (usize, String)> {
    let mut prepared = String::with_capacity(text.len());
    let bytes = text.as_bytes();
    let (mut at, mut open, mut dots, mut is_first) = (0, Vec::new(), 0, true);
    let mut option = dialect::CustomOption::Outside;
    while let Some(&byte) = bytes.get(at) {
        let rest = &bytes[at..];
        let is_blank = byte.is_ascii_whitespace() || matches!(byte, b'/' | b'#');
        if !is_blank && let Some(length) = option.respell(rest, &mut prepared) {
            at += length;
            continue;
        }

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
            [b'{' | b'[' | b'<', ..] => {
                open.push(byte);
                dots = 0;
            }
            // The parser skips any token in an option's value, so a stray bracket there must not close a message.
            [b'}' | b']' | b'>', ..] => {
                _ = open.pop_if(|last| matches!((*last, byte), (b'{', b'}') | (b'[', b']') | (b'<', b'>')));
            }
            [b'.', ..] => dots += 1,
            [b';' | b'=' | b',' | b':', ..] => dots = 0,
            _ => {}
        }
        // A fully qualified name has a package before its nested messages.
        if open.len() > NESTING_MAX || dots > DEPTH_MAX / 2 {
            return Err((at, format!("it nests deeper than {NESTING_MAX} levels")));
        }
        // Short tokens stay as they are, so that errors after them have the right column.
        let length = (length..rest.len()).find(|it| text.is_char_boundary(at + it)).unwrap_or(rest.len());
        let token = &text[at..at + length];
        if length <= UNESCAPED_BYTES_MAX {
            prepared += token;
        } else {
            for byte in token.bytes() {
                if byte.is_ascii() {
                    prepared.push(byte.into());
                } else {
                    prepared += &format!("\\{byte:o}");
                }
            }
        }
        at += length;
    }
    Ok(prepared)
}

/// An encoded `FileDescriptorProto` without its positions and comments. Decoding it with `prost` would also drop custom options.
fn without_source_info(mut file: &[u8]) -> Option<Vec<u8>> {
    const SOURCE_CODE_INFO: u32 = 9;
    let mut kept = Vec::new();
    while !file.is_empty() {
        let before = file;
        if raw::field(&mut file)?.0 != SOURCE_CODE_INFO {
            kept.extend(&before[..before.len() - file.len()]);
        }
    }
    Some(kept)
}
