//! A schema as a graph of subschemas, with references resolved and every draft translated into the keywords of 2020-12.

use super::keywords::{CONSTRAINTS, Draft, LISTS, MAPS, REFERENCES, SINGLE, is_schema};
use super::resolve::{Location, Resolver};
use super::sorted;
use super::validate::check_against_metaschema;
use crate::Strictness;
use crate::document::Json;
use std::collections::{BTreeMap, HashMap};

/// The index of a node in its [`Graph`].
pub(super) type NodeId = usize;

/// The node that accepts every value.
pub(super) const ANYTHING: NodeId = 0;
/// The node that accepts no value.
pub(super) const NOTHING: NodeId = 1;

#[derive(Debug)]
pub(super) struct Graph {
    pub(super) root: NodeId,
    pub(super) nodes: Vec<Node>,
    /// The graph without the keywords of other drafts, such as `const` in draft 4, if the schema has any.
    pub(super) literal: Option<Box<Graph>>,
    /// The text of all documents, if a dynamic reference has several targets. The graph is then only an approximation.
    pub(super) dynamic_source: Option<String>,
}

/// A subschema. A `$ref` appears as one more member of `allOf`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Node {
    pub(super) has_default: bool,
    /// Kafka Connect has written its `bytes` with more than one JSON type.
    pub(super) is_connect_bytes: bool,
    /// The steps that one visit costs. References can make a large node be visited very often.
    pub(super) cost: usize,
    pub(super) constraints: BTreeMap<&'static str, Json>,
    pub(super) single: BTreeMap<&'static str, NodeId>,
    pub(super) lists: BTreeMap<&'static str, Vec<NodeId>>,
    pub(super) maps: BTreeMap<&'static str, BTreeMap<String, NodeId>>,
}

impl Node {
    pub(super) fn list(&self, keyword: &str) -> &[NodeId] {
        self.lists.get(keyword).map_or(&[], Vec::as_slice)
    }

    pub(super) fn map(&self, keyword: &str) -> &BTreeMap<String, NodeId> {
        static EMPTY: BTreeMap<String, NodeId> = BTreeMap::new();
        self.maps.get(keyword).unwrap_or(&EMPTY)
    }

    pub(super) fn child(&self, keyword: &str) -> Option<NodeId> {
        self.single.get(keyword).copied()
    }

    /// Every keyword that it has, other than annotations.
    pub(super) fn keywords(&self) -> impl Iterator<Item = &'static str> {
        self.constraints.keys().chain(self.single.keys()).chain(self.lists.keys()).chain(self.maps.keys()).copied()
    }

    /// The subschemas that apply to the value itself, and not to its properties or items.
    pub(super) fn in_place(&self) -> impl Iterator<Item = NodeId> {
        let combined = ["allOf", "anyOf", "oneOf"].into_iter().flat_map(|it| self.list(it));
        let singles = ["not", "if", "then", "else"].into_iter().filter_map(|it| self.single.get(it));
        combined.chain(self.map("dependentSchemas").values()).chain(singles).copied()
    }

    /// Every link to a subschema, in an order that depends only on the keywords and names.
    pub(super) fn children_mut(&mut self) -> impl Iterator<Item = &mut NodeId> {
        let named = self.maps.values_mut().flat_map(BTreeMap::values_mut);
        self.single.values_mut().chain(self.lists.values_mut().flatten()).chain(named)
    }

    fn size(&self) -> usize {
        let constraints: usize = self.constraints.values().map(Json::size).sum();
        let names: usize = self.maps.values().flat_map(BTreeMap::keys).map(|name| 2 + name.len()).sum();
        constraints + names + 2 * self.lists.values().map(Vec::len).sum::<usize>()
    }
}

impl Graph {
    pub(super) fn build(root: &Json, references: &[(&str, Json)], strictness: Strictness) -> Result<Graph, String> {
        if !is_schema(root) {
            return Err("a JSON Schema must be an object, `true` or `false`".to_owned());
        }
        if strictness == Strictness::New {
            check_against_metaschema(root)?;
        }

        let (mut graph, has_foreign_keywords) = Graph::read(root, references, Draft::knows)?;
        if has_foreign_keywords {
            graph.literal = Some(Box::new(Graph::read(root, references, Draft::defines)?.0));
        }
        Ok(graph)
    }

    /// Also returns whether a keyword applied that its document's draft does not define.
    fn read(root: &Json, references: &[(&str, Json)], applies: Applies) -> Result<(Graph, bool), String> {
        let mut builder = Builder {
            resolver: Resolver::new(root, references)?,
            applies,
            ids: HashMap::new(),
            found: Vec::new(),
            has_foreign_keywords: false,
            is_dynamic: false,
        };
        let root_id = builder.id(Location::root(0, root));

        // A work list instead of recursion: a chain of references is deep, although its JSON is flat.
        let mut nodes = vec![Node::default(), Node::default()];
        while let Some(&location) = builder.found.get(nodes.len() - Builder::FIRST_ID) {
            nodes.push(builder.translate(location)?);
        }

        let dynamic_source = builder.is_dynamic.then(|| {
            let named = references.iter().map(|(name, json)| (name.to_string(), json.clone()));
            sorted(&Json::Array(vec![root.clone(), Json::Object(named.collect())])).to_string()
        });
        Ok((Graph { root: root_id, nodes, literal: None, dynamic_source }, builder.has_foreign_keywords))
    }
}

/// Whether a keyword applies in a document of this draft.
type Applies = fn(Draft, &str) -> bool;

struct Builder<'a> {
    resolver: Resolver<'a>,
    applies: Applies,
    /// By the subschema's address.
    ids: HashMap<*const Json, NodeId>,
    /// In the order of their ids.
    found: Vec<Location<'a>>,
    has_foreign_keywords: bool,
    is_dynamic: bool,
}

impl<'a> Builder<'a> {
    const FIRST_ID: NodeId = NOTHING + 1;

    fn id(&mut self, location: Location<'a>) -> NodeId {
        match location.json {
            Json::Bool(false) => NOTHING,
            Json::Object(members) if !members.is_empty() => {
                *self.ids.entry(std::ptr::from_ref(location.json)).or_insert_with(|| {
                    self.found.push(location);
                    Self::FIRST_ID + self.found.len() - 1
                })
            }
            _ => ANYTHING,
        }
    }

    fn translate(&mut self, location: Location<'a>) -> Result<Node, String> {
        let (json, draft) = (location.json, self.resolver.draft(location));
        let location = self.resolver.enter(location);
        let is_connect_bytes = json.get("connect.type").and_then(Json::as_str) == Some("bytes");
        let mut node = Node { has_default: json.get("default").is_some(), is_connect_bytes, ..Node::default() };
        let applies = self.applies;

        // Up to draft 7, the siblings of a `$ref` are ignored.
        if draft >= Draft::V2019 || json.get("$ref").and_then(Json::as_str).is_none() {
            for (keyword, value) in json.as_object().unwrap_or_default().iter().filter(|it| applies(draft, &it.0)) {
                self.has_foreign_keywords |= !draft.defines(keyword);
                self.add_keyword(&mut node, keyword, Location { json: value, ..location });
            }
            upgrade_tuple(&mut node);
            upgrade_exclusive_bounds(&mut node);
        }

        // A dynamic reference resolves to its initial target, which is exact unless another schema extends this one.
        for keyword in REFERENCES.into_iter().filter(|it| applies(draft, it)) {
            if let Some(reference) = json.get(keyword).and_then(Json::as_str) {
                self.has_foreign_keywords |= !draft.defines(keyword);
                self.is_dynamic |= keyword != "$ref" && self.resolver.has_many_targets(reference);
                let target = self.resolver.resolve(location, reference)?;
                node.lists.entry("allOf").or_default().push(self.id(target));
            }
        }
        node.cost = 1 + node.size() / 32;
        Ok(node)
    }

    fn add_keyword(&mut self, node: &mut Node, keyword: &str, value: Location<'a>) {
        let among = |keywords: &[&'static str]| keywords.iter().copied().find(|it| *it == keyword);
        let mut id = |json: &'a Json| self.id(Location { json, ..value });

        match (value.json, among(&SINGLE), among(&LISTS), among(&MAPS)) {
            // A definition matters only where it is referenced.
            _ if matches!(keyword, "$defs" | "definitions") => {}
            (Json::Array(items), _, Some(keyword), _) => {
                drop(node.lists.insert(keyword, items.iter().map(id).collect()))
            }
            (Json::Object(members), _, _, Some(keyword)) => {
                let (schemas, names): (Vec<_>, Vec<_>) = members.iter().partition(|it| is_schema(&it.1));
                if keyword == "dependencies" && !names.is_empty() {
                    node.constraints.insert("dependentRequired", Json::Object(names.into_iter().cloned().collect()));
                }
                let keyword = if keyword == "dependencies" { "dependentSchemas" } else { keyword };
                node.maps.entry(keyword).or_default().extend(schemas.into_iter().map(|it| (it.0.clone(), id(&it.1))));
            }
            (json, Some(keyword), _, _) if is_schema(json) => drop(node.single.insert(keyword, id(json))),
            (json, ..) => node.constraints.extend(among(&CONSTRAINTS).map(|keyword| (keyword, json.clone()))),
        }
    }
}

/// Before 2020-12, a tuple is an array in `items`, and `additionalItems` applies to the elements after it.
fn upgrade_tuple(node: &mut Node) {
    let additional = node.single.remove("additionalItems");
    if let Some(tuple) = node.lists.remove("items") {
        node.lists.insert("prefixItems", tuple);
        node.single.extend(additional.map(|it| ("items", it)));
    }
}

/// In draft 4, `exclusiveMaximum` is a Boolean that modifies `maximum`.
fn upgrade_exclusive_bounds(node: &mut Node) {
    for (exclusive, inclusive) in [("exclusiveMaximum", "maximum"), ("exclusiveMinimum", "minimum")] {
        let Some(is_exclusive) = node.constraints.get(exclusive).and_then(Json::as_bool) else { continue };
        node.constraints.remove(exclusive);
        if is_exclusive && let Some(bound) = node.constraints.remove(inclusive) {
            node.constraints.insert(exclusive, bound);
        }
    }
}
