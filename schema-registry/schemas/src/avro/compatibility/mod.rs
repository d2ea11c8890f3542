//! Whether a reader's schema can read a writer's data.
//!
//! The verdicts are those of Java's `SchemaCompatibility`, except where that passes a change which a reader then fails on or misreads:
//! * Only the branch of a union that a reader would take counts, and not any that could read the value.
//! * A default counts only if it is valid.
//! * A logical type keeps its scale or unit.
//!
//! No result depends on another, so the pairs of types form a work list, and a recursive type cannot hide a fault.

use super::logical::Logical;
use super::model::{Budget, Enum, Field, Kind, Named, Record, Type, TypeId, Types, Union};
use super::{Schema, defaults};
use crate::Incompatibility;
use crate::limits::{COMPARISON_STEPS_MAX, INCOMPATIBILITIES_MAX};
use std::collections::{HashMap, HashSet};
use std::mem::replace;

/// The reader's type and the writer's.
type Pair = (TypeId, TypeId);

/// Why a pair is incompatible. A number is the position of one of the reader's fields.
#[derive(Clone, Copy)]
enum Fault {
    Type,
    Name,
    Size,
    Symbols,
    Logical,
    NoBranch,
    NoDefault(usize),
    /// This and the following are faults only if the other pair is incompatible.
    InField(usize, Pair),
    /// In the items, the values or a branch.
    Inside(Pair),
    /// The reader's union has no other branch for the writer's type.
    OnlyBranch(Pair),
}

impl Fault {
    fn cause(self) -> Option<Pair> {
        match self {
            Fault::InField(_, pair) | Fault::Inside(pair) | Fault::OnlyBranch(pair) => Some(pair),
            _ => None,
        }
    }
}

pub(super) fn check(reader: &Schema, writer: &Schema) -> Vec<Incompatibility> {
    Comparison::new(&reader.types, &writer.types).run((reader.root, writer.root)).unwrap_or_else(|fatal| vec![*fatal])
}

/// An error ends the comparison, where Java throws an exception.
type Outcome<T> = Result<T, Box<Incompatibility>>;

struct Comparison<'a> {
    reader: &'a Types,
    writer: &'a Types,
    faults: HashMap<Pair, Vec<Fault>>,
    /// For each of the reader's unions, the positions of its branches by [`match_keys`].
    branches_by_name: HashMap<TypeId, HashMap<&'a str, Vec<usize>>>,
    /// By the reader's type, and by the writer's.
    is_visited: [Vec<bool>; 2],
    budget: Budget,
}

impl<'a> Comparison<'a> {
    fn new(reader: &'a Types, writer: &'a Types) -> Self {
        Comparison {
            reader,
            writer,
            faults: HashMap::new(),
            branches_by_name: HashMap::new(),
            is_visited: [reader, writer].map(|it| vec![false; it.len()]),
            budget: Budget(COMPARISON_STEPS_MAX),
        }
    }

    fn run(&mut self, root: Pair) -> Outcome<Vec<Incompatibility>> {
        let (mut pending, mut failed, mut dependents) = (vec![root], Vec::new(), HashMap::<Pair, Vec<Pair>>::new());
        while let Some(pair) = pending.pop() {
            if self.faults.contains_key(&pair) {
                continue;
            }
            let faults = self.compare(pair)?;
            for fault in &faults {
                match fault.cause() {
                    Some(cause) => {
                        dependents.entry(cause).or_default().push(pair);
                        pending.push(cause);
                    }
                    None => failed.push(pair),
                }
            }
            self.faults.insert(pair, faults);
        }

        let mut incompatible = HashSet::new();
        while let Some(pair) = failed.pop() {
            incompatible.insert(pair);
            failed.extend(dependents.remove(&pair).unwrap_or_default());
        }
        for faults in self.faults.values_mut() {
            faults.retain(|it| it.cause().is_none_or(|cause| incompatible.contains(&cause)));
        }
        Ok(self.report(root))
    }

    fn compare(&mut self, pair: Pair) -> Outcome<Vec<Fault>> {
        let (reader, writer): (&'a Type, &'a Type) = (&self.reader[pair.0], &self.writer[pair.1]);
        match (&reader.kind, &writer.kind) {
            (_, Kind::Union(union)) => {
                self.visit(1, pair.1, writer)?;
                return Ok(union.branches.iter().map(|branch| Fault::Inside((pair.0, *branch))).collect());
            }
            (Kind::Union(union), _) => {
                let branch = self.choose_branch(pair.0, union, writer)?.map(|it| (union.branches[it], pair.1));
                return Ok(branch.map_or(vec![Fault::NoBranch], |it| vec![Fault::OnlyBranch(it), Fault::Inside(it)]));
            }
            _ => {}
        }
        self.visit(0, pair.0, reader)?;
        self.visit(1, pair.1, writer)?;

        let mut faults = Vec::new();
        if let (Some(ours), Some(theirs)) = (reader.named(), writer.named())
            && reader.kind.keyword() == writer.kind.keyword()
        {
            faults.extend((!is_name_accepted(ours, theirs)).then_some(Fault::Name));
        }
        match (&reader.kind, &writer.kind) {
            (Kind::Array(ours), Kind::Array(theirs)) | (Kind::Map(ours), Kind::Map(theirs)) => {
                faults.push(Fault::Inside((*ours, *theirs)));
            }
            (Kind::Record(ours), Kind::Record(theirs)) => faults.extend(self.fields(ours, theirs)?),
            (Kind::Enum(ours), Kind::Enum(theirs)) => {
                let has_default = ours.default.as_ref().is_some_and(|it| ours.positions.contains_key(it));
                faults
                    .extend((!has_default && missing_symbols(ours, theirs).next().is_some()).then_some(Fault::Symbols));
            }
            (Kind::Fixed(_, ours), Kind::Fixed(_, theirs)) => faults.extend((ours != theirs).then_some(Fault::Size)),
            (ours, theirs) if ours.keyword() == theirs.keyword() || promotions(theirs).contains(&ours.keyword()) => {}
            _ => return Ok(vec![Fault::Type]),
        }
        let logical = reader.logical.zip(writer.logical);
        faults.extend(logical.filter(|&(ours, theirs)| !keeps_meaning(ours, theirs)).map(|_| Fault::Logical));
        Ok(faults)
    }

    /// The position of the branch that a reader takes: the one of the same name or type, or else the first that matches.
    fn choose_branch(&mut self, id: TypeId, union: &Union, writer: &Type) -> Outcome<Option<usize>> {
        let types = self.reader;
        let branch = |position: &usize| &types[union.branches[*position]];
        let is_same_kind = |position: &usize| branch(position).kind.keyword() == writer.kind.keyword();
        self.spend(writer.label().len() / 256)?;
        if let Some(position) = union.positions.get(writer.label()).copied().filter(is_same_kind) {
            return Ok(Some(position));
        }
        let Some(named) = writer.named() else {
            return Ok(promotions(&writer.kind).iter().filter_map(|it| union.positions.get(*it)).min().copied());
        };

        if !self.branches_by_name.contains_key(&id) {
            let mut index: HashMap<_, Vec<_>> = HashMap::new();
            for position in 0..union.branches.len() {
                for key in branch(&position).named().into_iter().flat_map(match_keys) {
                    self.spend(1 + key.len() / 64)?;
                    index.entry(key).or_default().push(position);
                }
            }
            self.branches_by_name.insert(id, index);
        }
        let keys = [named.name.simple(), named.name.full()].into_iter();
        let positions: Vec<usize> =
            keys.filter_map(|it| self.branches_by_name[&id].get(it)).flatten().copied().collect();
        self.spend(positions.iter().filter_map(|it| branch(it).named()).map(|it| 1 + it.aliases.len()).sum())?;
        let is_accepted = |it: &usize| branch(it).named().is_some_and(|it| is_name_accepted(it, named));
        Ok(positions.into_iter().filter(is_same_kind).filter(is_accepted).min())
    }

    fn fields(&mut self, reader: &Record, writer: &Record) -> Outcome<Vec<Fault>> {
        let mut faults = Vec::new();
        for (position, field) in reader.fields.iter().enumerate() {
            let mut sources = field_names(field).filter_map(|name| writer.positions.get(name));
            match (sources.next(), sources.next()) {
                (None, _) => {
                    let is_valid = |it| defaults::is_valid(self.reader, field.type_id, it, &mut self.budget);
                    faults
                        .extend((!field.default.as_ref().is_some_and(is_valid)).then_some(Fault::NoDefault(position)));
                    self.spend(0)?;
                }
                (Some(&source), None) => {
                    faults.push(Fault::InField(position, (field.type_id, writer.fields[source].type_id)));
                }
                (Some(_), Some(_)) => {
                    let name = format!("{}.{}", reader.named.name.full(), field.name);
                    let problem = format!(
                        "the name and aliases of the reader's field {name} match the writer's fields more than once"
                    );
                    return Err(fatal("AMBIGUOUS_FIELD_ALIAS", problem, "remove the alias"));
                }
            }
        }
        Ok(faults)
    }

    /// Charges for reading a type. The first visit is free, and a type that did not change meets only its own counterpart.
    fn visit(&mut self, side: usize, id: TypeId, visited: &Type) -> Outcome<()> {
        if !replace(&mut self.is_visited[side][id], true) {
            return Ok(());
        }
        let cost = |name: &String| 1 + name.len() / 64;
        let members = match &visited.kind {
            Kind::Union(union) => union.branches.len(),
            Kind::Record(record) => record.fields.iter().flat_map(field_names).map(cost).sum(),
            Kind::Enum(enumeration) => enumeration.symbols.iter().map(cost).sum(),
            _ => 0,
        };
        let name = visited.named().map_or(0, |it| it.name.full().len() / 64 + it.aliases.len());
        // A step stands for the memory of a pair too.
        self.spend(1 + name + 2 * members)
    }

    fn spend(&mut self, steps: usize) -> Outcome<()> {
        self.budget.0 = self.budget.0.saturating_sub(steps);
        if self.budget.0 > 0 {
            return Ok(());
        }
        let problem =
            format!("comparing the changed parts of the schemas takes more than {COMPARISON_STEPS_MAX} steps");
        Err(fatal("SCHEMA_TOO_COMPLEX", problem, "simplify the schema, or set the subject's compatibility to NONE"))
    }

    /// Reports each incompatible pair once, at the first path to it. It does not recurse, because named types can form a long chain.
    fn report(&self, root: Pair) -> Vec<Incompatibility> {
        let (mut found, mut seen, mut path) = (Vec::new(), HashSet::from([root]), String::new());
        let mut stack = vec![(root, self.faults[&root].iter(), 0, None)];
        while found.len() < INCOMPATIBILITIES_MAX
            && let Some((pair, faults, path_len, field)) = stack.last_mut()
        {
            let (reader, writer, mut field) = (&self.reader[pair.0], &self.writer[pair.1], *field);
            path.truncate(*path_len);
            let Some(&fault) = faults.next() else {
                stack.pop();
                continue;
            };
            if let (Fault::NoDefault(position) | Fault::InField(position, _), Kind::Record(record)) =
                (fault, &reader.kind)
            {
                field = Some((reader.label(), record.fields[position].name.as_str()));
            }
            path.push_str(&segment(fault, reader, writer));

            if let Fault::InField(_, inner) | Fault::Inside(inner) = fault {
                stack.extend(seen.insert(inner).then(|| (inner, self.faults[&inner].iter(), path.len(), field)));
            } else {
                let (kind, problem, remedy) = describe(fault, reader, writer);
                let place = field.map(|(record, name)| format!("field {record}.{name}: ")).unwrap_or_default();
                let path = if path.is_empty() { "/".to_owned() } else { path.clone() };
                found.push(Incompatibility { kind, path, problem: place + &problem, remedy });
            }
        }
        found
    }
}

/// Java ignores the namespaces of the two names, but not that of an alias. It never matches an alias in the null namespace unless the
/// reader is in it too.
fn is_name_accepted(reader: &Named, writer: &Named) -> bool {
    let can_alias = !writer.name.namespace().is_empty() || reader.name.namespace().is_empty();
    reader.name.simple() == writer.name.simple() || (can_alias && reader.aliases.contains(&writer.name))
}

/// The simple or full names of the types that this one may read.
fn match_keys(reader: &Named) -> impl Iterator<Item = &str> {
    reader.aliases.iter().map(|alias| alias.full()).chain([reader.name.simple()])
}

fn field_names(field: &Field) -> impl Iterator<Item = &String> {
    std::iter::once(&field.name).chain(&field.aliases)
}

/// The other types that can read this one.
fn promotions(writer: &Kind) -> &'static [&'static str] {
    match writer {
        Kind::Int => &["long", "float", "double"],
        Kind::Long => &["float", "double"],
        Kind::Float => &["double"],
        Kind::String => &["bytes"],
        Kind::Bytes => &["string"],
        _ => &[],
    }
}

/// Nothing converts between logical types, so with another scale or unit the same bytes are another value.
fn keeps_meaning(reader: Logical, writer: Logical) -> bool {
    match (reader, writer) {
        (Logical::Decimal(ours), Logical::Decimal(theirs)) => {
            ours.scale == theirs.scale && ours.precision >= theirs.precision
        }
        (Logical::Time(ours), Logical::Time(theirs))
        | (
            Logical::Timestamp(ours) | Logical::LocalTimestamp(ours),
            Logical::Timestamp(theirs) | Logical::LocalTimestamp(theirs),
        ) => ours == theirs,
        _ => matches!(
            (reader, writer),
            (Logical::Date, Logical::Date) | (Logical::Uuid, Logical::Uuid) | (Logical::Duration, Logical::Duration)
        ),
    }
}

fn missing_symbols<'a>(reader: &'a Enum, writer: &'a Enum) -> impl Iterator<Item = &'a str> {
    writer.symbols.iter().filter(|symbol| !reader.positions.contains_key(*symbol)).map(String::as_str)
}

fn fatal(kind: &'static str, problem: String, remedy: &str) -> Box<Incompatibility> {
    Box::new(Incompatibility { kind, path: "/".to_owned(), problem, remedy: remedy.to_owned() })
}

fn segment(fault: Fault, reader: &Type, writer: &Type) -> String {
    match (fault, &reader.kind, &writer.kind) {
        (Fault::NoDefault(position), ..) => format!("/fields/{position}"),
        (Fault::InField(position, _), ..) => format!("/fields/{position}/type"),
        (Fault::Name, ..) => "/name".to_owned(),
        (Fault::Size, ..) => "/size".to_owned(),
        (Fault::Symbols, ..) => "/symbols".to_owned(),
        (Fault::Inside(_), Kind::Array(_), Kind::Array(_)) => "/items".to_owned(),
        (Fault::Inside(_), Kind::Map(_), Kind::Map(_)) => "/values".to_owned(),
        (Fault::Inside((inner, _)), Kind::Union(union), other) if !matches!(other, Kind::Union(_)) => {
            format!("/{}", union.branches.iter().take_while(|branch| **branch != inner).count())
        }
        _ => String::new(),
    }
}

/// The kind, the problem and the remedy of a fault in the pair itself.
fn describe(fault: Fault, reader: &Type, writer: &Type) -> (&'static str, String, String) {
    let (ours, theirs) = (reader.label(), writer.label());
    match (fault, &reader.kind, &writer.kind) {
        (Fault::NoDefault(_), ..) => (
            "READER_FIELD_MISSING_DEFAULT_VALUE",
            "the reader has no valid default for it, and the writer lacks it".to_owned(),
            "give the field a default, or an alias if it was renamed".to_owned(),
        ),
        (Fault::Name, ..) => (
            "NAME_MISMATCH",
            format!("the reader's type is named {ours}, and the writer's {theirs}"),
            format!("keep the name, or add {theirs} to the reader's aliases"),
        ),
        (Fault::Size, Kind::Fixed(_, expected), Kind::Fixed(_, written)) => (
            "FIXED_SIZE_MISMATCH",
            format!("the reader's {ours} has {expected} bytes, and the writer's {written}"),
            "keep the size, and add a field for the new one".to_owned(),
        ),
        (Fault::Symbols, Kind::Enum(known), Kind::Enum(written)) => (
            "MISSING_ENUM_SYMBOLS",
            format!(
                "the reader's {ours} lacks the writer's symbols {}",
                missing_symbols(known, written).collect::<Vec<_>>().join(", ")
            ),
            "keep the symbols, or give the reader's enum a default".to_owned(),
        ),
        (Fault::NoBranch | Fault::OnlyBranch(_), ..) => (
            "MISSING_UNION_BRANCH",
            format!("no branch of the reader's union can read the writer's {theirs}"),
            format!("keep a compatible {theirs} in the union"),
        ),
        (Fault::Logical, ..) => (
            "LOGICAL_TYPE_MISMATCH",
            "the reader's logical type has another meaning, unit or scale than the writer's, or less precision"
                .to_owned(),
            "keep the logical type, and add a field for the new one".to_owned(),
        ),
        _ => (
            "TYPE_MISMATCH",
            format!("the reader's {} cannot read the writer's {}", reader.kind.keyword(), writer.kind.keyword()),
            "keep the type, use a union of both, or add a new field with a default".to_owned(),
        ),
    }
}

#[cfg(test)]
mod tests;
