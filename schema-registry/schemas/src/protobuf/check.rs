//! Rejects, before linking, the files on which `prost-reflect` would panic, or take far more time or memory than their size.

use super::dialect::each_option_list;
use super::parse::NESTING_MAX;
use crate::limits::COMPARISON_STEPS_MAX;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto};
use std::collections::{HashMap, HashSet};

/// The length of a type's full name, an import's path, or a member's name. The linker and the printer copy them for every use.
const NAME_BYTES_MAX: usize = 1024;

/// Rejects what a descriptor can hold and text cannot.
pub(super) fn compiled(file: &mut FileDescriptorProto) -> Result<(), String> {
    fn depth(messages: &[DescriptorProto]) -> usize {
        messages.iter().map(|it| 1 + depth(&it.nested_type)).max().unwrap_or(0)
    }
    if depth(&file.message_type) > NESTING_MAX {
        return Err(format!("the descriptor nests deeper than {NESTING_MAX} levels"));
    }
    // An option in text form would reach its recursive parser without a check of its nesting.
    let mut uninterpreted = 0;
    each_option_list(file, &mut |options| uninterpreted += options.len());
    if uninterpreted > 0 {
        return Err("the descriptor has uninterpreted options; send one that a compiler produced".to_owned());
    }
    Ok(())
}

/// Checks a file in either form.
pub(super) fn file(file: &FileDescriptorProto) -> Result<(), String> {
    file.dependency.iter().try_for_each(|it| length(it))?;
    length(file.package())?;
    if !file.package().is_empty() {
        file.package().split('.').try_for_each(|it| name("", it).map(drop))?;
    }
    file.extension.iter().try_for_each(|it| name("", it.name()).map(drop))?;
    for service in &file.service {
        name(file.package(), service.name())?;
        service.method.iter().try_for_each(|it| name("", it.name()).map(drop))?;
    }
    types(file.package(), &file.message_type, &file.enum_type)
}

fn types(scope: &str, messages: &[DescriptorProto], enums: &[EnumDescriptorProto]) -> Result<(), String> {
    for enumeration in enums {
        let full_name = name(scope, enumeration.name())?;
        enumeration.value.iter().try_for_each(|it| name("", it.name()).map(drop))?;
        let numbers = enumeration.value.iter().map(|it| it.number());
        let reserved = enumeration.reserved_range.iter().map(|it| (it.start(), i64::from(it.end()) + 1));
        outside_ranges(&full_name, numbers, &reserved.collect::<Vec<_>>())?;
    }
    for message in messages {
        let full_name = name(scope, message.name())?;
        // The linker would read options with this definition, and then again with its own.
        if full_name.strip_prefix("google.protobuf.").is_some_and(|it| it.ends_with("Options")) {
            return Err(format!("{full_name} is built in; import \"google/protobuf/descriptor.proto\" instead"));
        }
        let members = message.field.iter().chain(&message.extension).map(FieldDescriptorProto::name);
        members.chain(message.oneof_decl.iter().map(|it| it.name())).try_for_each(|it| name("", it).map(drop))?;
        let reserved = message.reserved_range.iter().map(|it| (it.start(), it.end().into()));
        let ranges: Vec<_> =
            reserved.chain(message.extension_range.iter().map(|it| (it.start(), it.end().into()))).collect();
        outside_ranges(&full_name, message.field.iter().map(FieldDescriptorProto::number), &ranges)?;
        map_entry(message)?;
        types(&full_name, &message.nested_type, &message.enum_type)?;
    }
    Ok(())
}

/// The full name of a declaration. A descriptor can have any text as a name, and `prost-reflect` panics when it cannot look one up.
fn name(scope: &str, name: &str) -> Result<String, String> {
    let full_name = if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") };
    length(&full_name)?;
    if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') {
        return Err(format!("the name {name:?} is invalid; use letters, digits and underscores"));
    }
    Ok(full_name)
}

fn length(name: &str) -> Result<(), String> {
    if name.len() > NAME_BYTES_MAX {
        return Err(format!("a name is longer than {NAME_BYTES_MAX} bytes; shorten it, or its package"));
    }
    Ok(())
}

/// The linker would collect an error for every pair of a number and a range. A range excludes its end.
fn outside_ranges(
    owner: &str,
    mut numbers: impl ExactSizeIterator<Item = i32>,
    ranges: &[(i32, i64)],
) -> Result<(), String> {
    if numbers.len().saturating_mul(ranges.len()) > COMPARISON_STEPS_MAX {
        return Err(format!("{owner} has too many ranges of numbers; merge them"));
    }
    match numbers.find(|&number| ranges.iter().any(|&(start, end)| start <= number && i64::from(number) < end)) {
        Some(number) => Err(format!("{owner} uses the number {number}, which it has reserved; choose another")),
        None => Ok(()),
    }
}

/// `prost-reflect` panics on a map whose entry is not a key and a value.
fn map_entry(message: &DescriptorProto) -> Result<(), String> {
    let Some(options) = &message.options else { return Ok(()) };
    let is_valid = matches!(&message.field[..], [key, value]
        if (key.number(), value.number()) == (1, 2)
            && key.type_name().is_empty()
            && !matches!(key.r#type(), Type::Double | Type::Float | Type::Bytes)
            && [key, value].iter().all(|it| it.label() != Label::Repeated && it.default_value.is_none()));
    let is_unchecked =
        options.uninterpreted_option.iter().flat_map(|it| &it.name).any(|it| it.name_part == "map_entry");
    if is_unchecked || (options.map_entry() && !is_valid) {
        return Err(format!("{} is not a valid map entry; declare the field as map<key, value>", message.name()));
    }
    Ok(())
}

/// The cost of following `import public`. `prost-reflect` follows every path to a file, and their number can be exponential.
#[derive(Default)]
pub(super) struct Imports {
    /// The steps that importing each file takes.
    costs: HashMap<String, usize>,
    spent: usize,
}

impl Imports {
    /// Charges for a file whose imports have been added.
    pub(super) fn add(&mut self, file: &FileDescriptorProto) -> Result<(), String> {
        let cost = |path: &String| self.costs.get(path).copied().unwrap_or(0);
        let own =
            file.dependency.len().saturating_mul(1 + (file.public_dependency.len() + file.weak_dependency.len()) / 16);
        self.spent = file.dependency.iter().map(cost).fold(self.spent.saturating_add(own), usize::saturating_add);
        if self.spent > COMPARISON_STEPS_MAX {
            return Err("the imports are too complex to follow; use fewer public imports".to_owned());
        }
        let public =
            file.public_dependency.iter().filter_map(|&index| file.dependency.get(usize::try_from(index).ok()?));
        let total = public.map(cost).fold(own, usize::saturating_add);
        self.costs.insert(file.name().to_owned(), total);
        Ok(())
    }
}

/// The extensions of the files that are linked. `prost-reflect` accepts two with one number, and panics if their types differ.
#[derive(Default)]
pub(super) struct Extensions {
    /// With the simple name of the extended message, because names are not resolved yet.
    numbers: HashSet<(String, i32)>,
    names: HashSet<String>,
}

impl Extensions {
    /// Returns the file's numbers, if they are all new.
    pub(super) fn check(&self, file: &FileDescriptorProto) -> Result<HashSet<(String, i32)>, String> {
        let mut numbers = HashSet::new();
        for extension in declared_extensions(file) {
            let key = (extension.extendee().rsplit('.').next().unwrap_or_default().to_owned(), extension.number());
            length(&key.0)?;
            if self.numbers.contains(&key) || !numbers.insert(key.clone()) {
                return Err(format!("two extensions of {} have the number {}; change one of them", key.0, key.1));
            }
        }
        Ok(numbers)
    }

    pub(super) fn add(&mut self, file: &FileDescriptorProto) -> Result<(), String> {
        let numbers = self.check(file)?;
        self.numbers.extend(numbers);
        self.names.extend(declared_extensions(file).iter().map(|it| it.name().to_owned()));
        Ok(())
    }

    /// Whether some extension has this simple name.
    pub(super) fn has_name(&self, name: &str) -> bool {
        self.names.contains(name)
    }
}

/// The extensions that the file declares, in any scope.
pub(super) fn declared_extensions(file: &FileDescriptorProto) -> Vec<&FieldDescriptorProto> {
    let mut extensions: Vec<_> = file.extension.iter().collect();
    let mut pending: Vec<_> = file.message_type.iter().collect();
    while let Some(message) = pending.pop() {
        extensions.extend(&message.extension);
        pending.extend(&message.nested_type);
    }
    extensions
}
