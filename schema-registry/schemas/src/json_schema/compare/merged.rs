//! The reader's and the writer's graphs as one, in which equal subschemas are one node. A part that did not change thus has the same
//! id on both sides, wherever it is defined and whatever its annotations.

use super::partition;
use super::values::{Number, Types, canonical, names};
use crate::document::Json;
use crate::json_schema::graph::{Graph, NOTHING, Node, NodeId};
use std::collections::{BTreeMap, HashMap};

/// An index into [`Merged::values`].
pub(super) type ValueId = usize;

pub(super) struct Merged {
    pub(super) reader: NodeId,
    pub(super) writer: NodeId,
    pub(super) nodes: Vec<Node>,
    /// By node.
    pub(super) facts: Vec<Facts>,
    /// The distinct values of `const` and `enum`, and the names of discriminators.
    pub(super) values: Vec<Json>,
}

/// What the comparison needs to know of a node in constant time.
pub(super) struct Facts {
    /// The types that its `type`, `const`, `enum` and `allOf` leave.
    pub(super) types: Types,
    /// The values that its own `const` and `enum` leave.
    pub(super) values: Option<BTreeMap<ValueId, Types>>,
    /// Its keywords whose value is a number.
    pub(super) numbers: BTreeMap<&'static str, Number>,
    /// The name of a property that it requires, and the only value that this property can have.
    pub(super) discriminator: Option<(ValueId, ValueId)>,
    /// Whether it leads to a subschema that applies itself to the same value. The specification leaves that undefined.
    pub(super) is_circular: bool,
}

impl Merged {
    pub(super) fn new(reader: &Graph, writer: &Graph) -> Merged {
        // Without its links, a node is its own label.
        let (mut unlinked, mut children) = (Vec::new(), Vec::<Vec<NodeId>>::new());
        for graph in [reader, writer] {
            let offset = unlinked.len();
            for (id, node) in graph.nodes.iter().enumerate() {
                let mut node = node.clone();
                simplify(&mut node);
                children.push(node.children_mut().map(|it| offset + std::mem::take(it)).collect());
                unlinked.push((id == NOTHING, node));
            }
        }
        let classes = partition::classes(numbered(&unlinked), &children);

        // Numbering by first occurrence keeps the ids of `ANYTHING` and `NOTHING`.
        let ids = numbered(&classes);
        let mut nodes = Vec::new();
        for (index, (_, mut node)) in unlinked.into_iter().enumerate() {
            if ids[index] == nodes.len() {
                node.children_mut().zip(&children[index]).for_each(|(link, child)| *link = ids[*child]);
                nodes.push(node);
            }
        }

        let mut values = Values::default();
        let facts = facts(&nodes, &mut values);
        let (reader, writer) = (ids[reader.root], ids[reader.nodes.len() + writer.root]);
        Merged { reader, writer, nodes, facts, values: values.spellings }
    }
}

/// Gives equal items the same number, in the order of their first occurrence.
fn numbered<T: Eq + std::hash::Hash>(items: &[T]) -> Vec<usize> {
    let mut numbers = HashMap::new();
    let number = |item| {
        let next = numbers.len();
        *numbers.entry(item).or_insert(next)
    };
    items.iter().map(number).collect()
}

/// Removes keywords that have no effect, and replaces an `unevaluated` keyword where a simpler one means the same.
fn simplify(node: &mut Node) {
    // A node that has only annotations must equal `ANYTHING`, which has no cost.
    node.cost = node.cost.max(1);
    node.lists.retain(|_, members| !members.is_empty());
    let is_alone = node.in_place().next().is_none();
    for (unevaluated, simple, is_alone) in [
        ("unevaluatedProperties", "additionalProperties", is_alone),
        ("unevaluatedItems", "items", is_alone && node.child("contains").is_none()),
    ] {
        if (is_alone || node.child(simple).is_some())
            && let Some(id) = node.single.remove(unevaluated)
        {
            node.single.entry(simple).or_insert(id);
        }
    }
}

fn facts(nodes: &[Node], values: &mut Values) -> Vec<Facts> {
    let mut facts: Vec<Facts> = nodes.iter().map(|it| own_facts(it, values)).collect();
    facts[NOTHING].types = Types::NONE;

    let order = children_first(nodes);
    let mut constants: Vec<Option<ValueId>> = vec![None; nodes.len()];
    for &id in &order {
        let members = nodes[id].list("allOf");
        let own = facts[id].values.as_ref().filter(|it| it.len() == 1).and_then(|it| it.keys().next().copied());
        constants[id] = own.or_else(|| members.iter().find_map(|it| constants[*it]));
        facts[id].types = members.iter().fold(facts[id].types, |types, it| types & facts[*it].types);
        facts[id].is_circular = false;
    }
    for &id in &order {
        let node = &nodes[id];
        let own = names(node.constraints.get("required")).find_map(|name| {
            let value = constants[*node.map("properties").get(name)?]?;
            Some((values.id(&Json::String(name.to_owned())), value))
        });
        facts[id].discriminator = own.or_else(|| node.list("allOf").iter().find_map(|it| facts[*it].discriminator));
    }
    facts
}

fn own_facts(node: &Node, values: &mut Values) -> Facts {
    let constant = node.constraints.get("const").map(std::slice::from_ref);
    let lists = [constant, node.constraints.get("enum").and_then(Json::as_array)].into_iter().flatten();
    let sets = lists.map(|list| list.iter().map(|it| (values.id(it), Types::of(it))).collect::<BTreeMap<_, _>>());
    let values = sets.reduce(|a, b| a.into_iter().filter(|it| b.contains_key(&it.0)).collect());

    let declared = node.constraints.get("type").and_then(Types::parse).unwrap_or(Types::ALL);
    let listed = values.as_ref().map_or(Types::ALL, |it| it.values().copied().fold(Types::NONE, Types::with));
    let numbers = node.constraints.iter().filter_map(|(keyword, value)| Some((*keyword, Number::parse(value)?)));
    Facts { types: declared & listed, values, numbers: numbers.collect(), discriminator: None, is_circular: true }
}

/// Lists each node after those that it applies in place. Nodes that lead to a cycle are left out.
fn children_first(nodes: &[Node]) -> Vec<NodeId> {
    let mut waiting: Vec<usize> = nodes.iter().map(|it| it.in_place().count()).collect();
    let mut parents = vec![Vec::new(); nodes.len()];
    for (id, node) in nodes.iter().enumerate() {
        node.in_place().for_each(|child| parents[child].push(id));
    }

    let mut order: Vec<NodeId> = (0..nodes.len()).filter(|id| waiting[*id] == 0).collect();
    let mut next = 0;
    while let Some(&id) = order.get(next) {
        for &parent in &parents[id] {
            waiting[parent] -= 1;
            order.extend((waiting[parent] == 0).then_some(parent));
        }
        next += 1;
    }
    order
}

#[derive(Default)]
struct Values {
    ids: HashMap<Json, ValueId>,
    spellings: Vec<Json>,
}

impl Values {
    fn id(&mut self, value: &Json) -> ValueId {
        *self.ids.entry(canonical(value)).or_insert_with(|| {
            self.spellings.push(value.clone());
            self.spellings.len() - 1
        })
    }
}
