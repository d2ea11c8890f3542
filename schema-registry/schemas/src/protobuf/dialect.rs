//! Adapts the text that Confluent's registry and serializers write, which `protoc` would reject, before it is linked.
//! It also adapts valid text that the libraries would reject.

use super::check::{Extensions, declared_extensions};
use prost_reflect::DescriptorPool;
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto, UninterpretedOption};
use std::collections::HashSet;

const META_FILE: &str = "confluent/meta.proto";
/// The numbers of `message_type` and `nested_type` in a path through a descriptor.
const MESSAGE_TYPE: i32 = 4;
const NESTED_TYPE: i32 = 3;

/// Whether the file is a copy of `descriptor.proto`, which clients register when they do not skip the well-known types.
pub(super) fn is_descriptor_proto(file: &FileDescriptorProto) -> bool {
    file.package() == "google.protobuf" && file.message_type.iter().any(|it| it.name() == "FileDescriptorSet")
}

/// Text that was printed from a descriptor declares entries with `option map_entry = true`, and message indexes count those. They do not
/// count the entries that `map<key, value>` implies, so these move behind the declared messages.
pub(super) fn arrange_map_entries(messages: &mut [DescriptorProto]) {
    for message in messages {
        message.nested_type.sort_by_key(is_implied_entry);
        arrange_map_entries(&mut message.nested_type);

        let Some(options) = &mut message.options else { continue };
        options.uninterpreted_option.retain(|option| {
            match (&option.name[..], option.identifier_value().parse::<bool>()) {
                ([name], Ok(value)) if name.name_part == "map_entry" && !name.is_extension => {
                    options.map_entry = value.then_some(true);
                    false
                }
                _ => true,
            }
        });
    }
}

fn is_implied_entry(message: &DescriptorProto) -> bool {
    message.options.as_ref().is_some_and(|it| it.map_entry())
}

/// Translates a path in the arranged file into one in the file as it was written.
pub(super) fn written_path(written: &FileDescriptorProto, path: &[i32]) -> Vec<i32> {
    let mut path = path.to_vec();
    if let [MESSAGE_TYPE, top, rest @ ..] = &mut path[..] {
        let mut message = written.message_type.get(*top as usize);
        for [_, index] in rest.as_chunks_mut().0.iter_mut().take_while(|[step, _]| *step == NESTED_TYPE) {
            let mut nested: Vec<_> = message.iter().flat_map(|it| &it.nested_type).zip(0..).collect();
            nested.sort_by_key(|it| is_implied_entry(it.0));
            let Some(&(child, position)) = nested.get(*index as usize) else { break };
            (message, *index) = (Some(child), position);
        }
    }
    path
}

/// Adds the import that Confluent's options need, which its own parser does not. Returns whether it was missing.
pub(super) fn import_meta(file: &mut FileDescriptorProto, pool: &DescriptorPool) -> bool {
    let is_meta = |name: &str| name.trim_start_matches('.').starts_with("confluent.") && name.ends_with("_meta");
    let mut is_used = false;
    each_option_list(file, &mut |options| is_used |= options.iter().filter_map(extension_name).any(is_meta));

    let is_declared_elsewhere = file.package() == "confluent"
        || pool.get_message_by_name("confluent.Meta").is_some_and(|it| it.parent_file().name() != META_FILE);
    let is_missing = is_used && !is_declared_elsewhere && !file.dependency.iter().any(|it| it == META_FILE);
    file.dependency.extend(is_missing.then(|| META_FILE.to_owned()));
    is_missing
}

/// Other registries store custom options without resolving them. They affect neither compatibility nor payloads.
pub(super) fn drop_undeclared_options(file: &mut FileDescriptorProto, imported: &Extensions) {
    let own: HashSet<String> = declared_extensions(file).iter().map(|it| it.name().to_owned()).collect();
    let is_declared = |name: &str| name.rsplit('.').next().is_some_and(|it| own.contains(it) || imported.has_name(it));
    each_option_list(file, &mut |options| options.retain(|it| extension_name(it).is_none_or(is_declared)));
}

/// The linker takes `inf` and `nan` only as names of enum values. With both forms, it picks the one that fits the option's type.
pub(super) fn interpret_non_finite(file: &mut FileDescriptorProto) {
    each_option_list(file, &mut |options| {
        for option in options.iter_mut() {
            match option.identifier_value.as_deref() {
                Some("inf") => option.double_value = Some(f64::INFINITY),
                Some("nan") => option.double_value = Some(f64::NAN),
                _ => {}
            }
        }
    });
}

/// How much of `(name) = -` a scan of the text has just passed. The parser rejects `inf` and `nan` after that.
#[derive(Clone, Copy)]
pub(super) enum CustomOption {
    Outside,
    Name,
    Equals,
    /// With the position of the sign in the output.
    Minus(usize),
}

impl CustomOption {
    /// Takes the next token that is neither whitespace nor a comment, as the start of `rest`. If that is a negated `inf` or `nan`,
    /// appends a spelling that the parser accepts, and returns the number of bytes that it replaces.
    pub(super) fn respell(&mut self, rest: &[u8], output: &mut String) -> Option<usize> {
        let is_word = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'.');
        let before = *self;
        *self = match (before, rest.first()?) {
            (_, b')') => CustomOption::Name,
            (CustomOption::Name, b'=') => CustomOption::Equals,
            (CustomOption::Name, byte) if is_word(byte) => CustomOption::Name,
            (CustomOption::Equals, b'-') => CustomOption::Minus(output.len()),
            _ => CustomOption::Outside,
        };

        let CustomOption::Minus(sign) = before else { return None };
        let word = rest.split(|byte| !is_word(byte)).next()?;
        match word {
            // This overflows to infinity.
            b"inf" => output.push_str("1e999"),
            b"nan" => {
                output.replace_range(sign..=sign, " ");
                output.push_str("nan");
            }
            _ => return None,
        }
        Some(word.len())
    }
}

fn extension_name(option: &UninterpretedOption) -> Option<&str> {
    option.name.first().filter(|it| it.is_extension).map(|it| it.name_part.as_str())
}

type Visit<'a> = &'a mut dyn FnMut(&mut Vec<UninterpretedOption>);

/// Visits the options of these declarations, whose types differ.
macro_rules! visit_options {
    ($visit:ident: $($declarations:expr),+) => {
        $(for options in $declarations.into_iter().filter_map(|it| it.options.as_mut()) {
            $visit(&mut options.uninterpreted_option);
        })+
    };
}

/// Visits the options of every declaration, as the parser left them.
pub(super) fn each_option_list(file: &mut FileDescriptorProto, visit: Visit<'_>) {
    visit_options!(visit: [&mut *file], &mut file.extension, &mut file.service, file.service.iter_mut().flat_map(|it| &mut it.method));
    visit_types(&mut file.message_type, &mut file.enum_type, visit);
}

fn visit_types(messages: &mut [DescriptorProto], enums: &mut [EnumDescriptorProto], visit: Visit<'_>) {
    visit_options!(visit: &mut *messages, &mut *enums, enums.iter_mut().flat_map(|it| &mut it.value));
    for it in messages {
        visit_options!(visit: &mut it.field, &mut it.extension, &mut it.oneof_decl, &mut it.extension_range);
        visit_types(&mut it.nested_type, &mut it.enum_type, visit);
    }
}
