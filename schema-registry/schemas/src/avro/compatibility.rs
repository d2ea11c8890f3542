//! Whether a reader's schema can read a writer's data, with the verdicts of Java's `SchemaCompatibility`.
//!
//! A pair of types counts as compatible while it is being compared, and results that relied on that are kept. Java's verdict on recursive
//! types thus depends on the order of the comparisons, so this one has the same order and does not stop at a fault either.

use super::Schema;
use super::model::{Budget, Enum, Kind, Named, Record, Type, TypeId, Types, Union};
use crate::Incompatibility;
use crate::limits::{COMPARISON_STEPS_MAX, DEPTH_MAX, INCOMPATIBILITIES_MAX};
use std::collections::{HashMap, HashSet};

/// A level of data takes up to three comparisons: of the writer's union, of the reader's, and of the branches.
const NESTING_MAX: usize = 3 * DEPTH_MAX;
/// Java tries every branch of a union, which is quadratic. In a larger union than this, only those with a matching name are tried.
const SCANNED_BRANCHES_MAX: usize = 64;

/// The reader's type and the writer's.
type Pair = (TypeId, TypeId);

/// Why a pair is incompatible. A number is the position of one of the reader's fields.
#[derive(Clone, Copy)]
enum Fault {
    Type,
    Name,
    Size,
    Symbols,
    Branch,
    NoDefault(usize),
    InField(usize, Pair),
    /// In the items, the values or a branch.
    Inside(Pair),
}

pub(super) fn check(reader: &Schema, writer: &Schema) -> Vec<Incompatibility> {
    let mut comparison = Comparison {
        reader: &reader.types,
        writer: &writer.types,
        faults: HashMap::new(),
        branches_by_name: HashMap::new(),
        budget: Budget(COMPARISON_STEPS_MAX),
        depth: 0,
    };
    let root = (reader.root, writer.root);
    match comparison.is_compatible(root) {
        Ok(_) => comparison.report(root),
        Err(fatal) => vec![*fatal],
    }
}

/// An error ends the comparison, where Java throws an exception.
type Outcome<T> = Result<T, Box<Incompatibility>>;

struct Comparison<'a> {
    reader: &'a Types,
    writer: &'a Types,
    /// Empty for a pair that is compatible or in progress.
    faults: HashMap<Pair, Vec<Fault>>,
    /// For each large union, the positions of its branches by [`match_keys`].
    branches_by_name: HashMap<TypeId, HashMap<&'a str, Vec<usize>>>,
    budget: Budget,
    depth: usize,
}

impl Comparison<'_> {
    fn is_compatible(&mut self, pair: Pair) -> Outcome<bool> {
        self.spend(0)?;
        if let Some(faults) = self.faults.get(&pair) {
            return Ok(faults.is_empty());
        }
        self.faults.insert(pair, Vec::new());
        self.depth += 1;
        let faults = self.compare(pair)?;
        self.depth -= 1;

        let is_compatible = faults.is_empty();
        self.faults.insert(pair, faults);
        Ok(is_compatible)
    }

    fn compare(&mut self, pair: Pair) -> Outcome<Vec<Fault>> {
        let (reader, writer) = (&self.reader[pair.0], &self.writer[pair.1]);
        let mut faults = Vec::new();
        if let (Some(ours), Some(theirs)) = (reader.named(), writer.named())
            && reader.kind.keyword() == writer.kind.keyword()
        {
            self.spend(ours.name.full().len() + theirs.name.full().len() + 64 * ours.aliases.len())?;
            faults.extend((!is_name_accepted(ours, theirs)).then_some(Fault::Name));
        }

        match (&reader.kind, &writer.kind) {
            (_, Kind::Union(union)) => {
                for &branch in &union.branches {
                    faults.extend(self.inside((pair.0, branch))?);
                }
            }
            (Kind::Union(union), _) => faults = self.choose_branch(pair, union)?,
            (Kind::Array(ours), Kind::Array(theirs)) | (Kind::Map(ours), Kind::Map(theirs)) => {
                faults.extend(self.inside((*ours, *theirs))?)
            }
            (Kind::Record(ours), Kind::Record(theirs)) => faults.extend(self.fields(ours, theirs)?),
            (Kind::Enum(ours), Kind::Enum(theirs)) => {
                theirs.symbols.iter().try_for_each(|symbol| self.spend(symbol.len()))?;
                faults.extend(
                    (ours.default.is_none() && missing_symbols(ours, theirs).next().is_some())
                        .then_some(Fault::Symbols),
                );
            }
            (Kind::Fixed(_, ours), Kind::Fixed(_, theirs)) => faults.extend((ours != theirs).then_some(Fault::Size)),
            (Kind::Long, Kind::Int)
            | (Kind::Float, Kind::Int | Kind::Long)
            | (Kind::Double, Kind::Int | Kind::Long | Kind::Float)
            | (Kind::Bytes, Kind::String)
            | (Kind::String, Kind::Bytes) => {}
            (ours, theirs) => faults.extend((ours.keyword() != theirs.keyword()).then_some(Fault::Type)),
        }
        Ok(faults)
    }

    fn inside(&mut self, pair: Pair) -> Outcome<Option<Fault>> {
        Ok((!self.is_compatible(pair)?).then_some(Fault::Inside(pair)))
    }

    fn choose_branch(&mut self, (id, writer): Pair, union: &Union) -> Outcome<Vec<Fault>> {
        let mut faults = vec![Fault::Branch];
        for position in self.candidates(id, union, writer)? {
            let pair = (union.branches[position], writer);
            if self.is_compatible(pair)? {
                return Ok(Vec::new());
            }
            // The branch that was meant to match shows which of its fields is at fault.
            if !matches!(self.faults[&pair].first(), Some(Fault::Type | Fault::Name)) {
                faults.push(Fault::Inside(pair));
            }
        }
        Ok(faults)
    }

    fn candidates(&mut self, id: TypeId, union: &Union, writer: TypeId) -> Outcome<Vec<usize>> {
        if union.branches.len() <= SCANNED_BRANCHES_MAX {
            return Ok((0..union.branches.len()).collect());
        }
        if !self.branches_by_name.contains_key(&id) {
            let mut index: HashMap<_, Vec<_>> = HashMap::new();
            for (position, &branch) in union.branches.iter().enumerate() {
                for key in match_keys(&self.reader[branch]) {
                    self.spend(key.len())?;
                    index.entry(key).or_default().push(position);
                }
            }
            self.branches_by_name.insert(id, index);
        }
        let keys = self.writer[writer].named().map_or(["", ""], |named| [named.name.simple(), named.name.full()]);
        let mut positions: Vec<usize> =
            keys.iter().filter_map(|key| self.branches_by_name[&id].get(key)).flatten().copied().collect();
        self.spend(keys[1].len() + 64 * positions.len())?;
        positions.sort_unstable();
        positions.dedup();
        Ok(positions)
    }

    fn fields(&mut self, reader: &Record, writer: &Record) -> Outcome<Vec<Fault>> {
        let mut faults = Vec::new();
        for (position, field) in reader.fields.iter().enumerate() {
            let names = || std::iter::once(&field.name).chain(&field.aliases);
            names().try_for_each(|name| self.spend(name.len()))?;
            let mut sources = names().filter_map(|name| writer.positions.get(name));
            match (sources.next(), sources.next()) {
                (None, _) => faults.extend(field.default.is_none().then_some(Fault::NoDefault(position))),
                (Some(&source), None) => {
                    let pair = (field.type_id, writer.fields[source].type_id);
                    faults.extend((!self.is_compatible(pair)?).then_some(Fault::InField(position, pair)));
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

    fn spend(&mut self, bytes: usize) -> Outcome<()> {
        if self.budget.spend(bytes) && self.depth <= NESTING_MAX {
            return Ok(());
        }
        let problem =
            format!("comparing the schemas takes more than {COMPARISON_STEPS_MAX} steps or {NESTING_MAX} nested types");
        Err(fatal("SCHEMA_TOO_COMPLEX", problem, "simplify the schema, or set the subject's compatibility to NONE"))
    }

    /// Reports each incompatible pair once, at the first path to it. It does not recurse, because kept results can form a long chain.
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

/// The simple or full names of the types that this one may read. The empty name stands for all unnamed types.
fn match_keys(reader: &Type) -> Vec<&str> {
    let Some(named) = reader.named() else { return vec![""] };
    named.aliases.iter().map(|alias| alias.full()).chain([named.name.simple()]).collect()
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
            "the reader has no default for it, and the writer lacks it".to_owned(),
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
        (Fault::Branch, ..) => (
            "MISSING_UNION_BRANCH",
            format!("no branch of the reader's union can read the writer's {theirs}"),
            format!("keep a compatible {theirs} in the union"),
        ),
        _ => (
            "TYPE_MISMATCH",
            format!("the reader's {} cannot read the writer's {}", reader.kind.keyword(), writer.kind.keyword()),
            "keep the type, use a union of both, or add a new field with a default".to_owned(),
        ),
    }
}
