//! Finds the nodes of a graph that cannot be told apart, however far their links are followed.
//!
//! This is Hopcroft's minimization of an automaton. It takes O(m log n) time for m links, with or without cycles.

/// Returns each node's class. Two nodes share one if they have the same label, and their children share classes position by position.
///
/// Labels are numbered from 0 without gaps, and nodes with the same label have the same number of children.
pub(super) fn classes(labels: Vec<usize>, children: &[Vec<usize>]) -> Vec<usize> {
    let mut parents = vec![Vec::new(); labels.len()];
    for (parent, children) in children.iter().enumerate() {
        children.iter().enumerate().for_each(|(position, &child)| parents[child].push((position, parent)));
    }

    let mut partition = Partition::new(labels);
    while let Some(splitter) = partition.pending.pop() {
        partition.is_pending[splitter] = false;
        let mut links: Vec<(usize, usize)> =
            partition.members[splitter].iter().flat_map(|it| &parents[*it]).copied().collect();
        links.sort_unstable();

        // The nodes whose child at one position is in the splitter differ from the rest of their class.
        for links in links.chunk_by(|a, b| a.0 == b.0) {
            let mut nodes: Vec<_> = links.iter().map(|&(_, node)| (partition.classes[node], node)).collect();
            nodes.sort_unstable();
            nodes.chunk_by(|a, b| a.0 == b.0).for_each(|it| partition.split(it));
        }
    }
    partition.classes
}

struct Partition {
    /// By node: its class, and its index among that class's members.
    classes: Vec<usize>,
    indexes: Vec<usize>,
    /// By class.
    members: Vec<Vec<usize>>,
    is_pending: Vec<bool>,
    /// The classes whose parents have yet to be split.
    pending: Vec<usize>,
}

impl Partition {
    fn new(classes: Vec<usize>) -> Partition {
        let count = classes.iter().max().map_or(0, |it| it + 1);
        let (mut members, mut indexes) = (vec![Vec::new(); count], Vec::new());
        for (node, &class) in classes.iter().enumerate() {
            indexes.push(members[class].len());
            members[class].push(node);
        }
        Partition { classes, indexes, members, is_pending: vec![true; count], pending: (0..count).collect() }
    }

    /// Moves nodes of one class, each given with that class, to a new one.
    fn split(&mut self, nodes: &[(usize, usize)]) {
        let (old, new) = (nodes[0].0, self.members.len());
        if nodes.len() == self.members[old].len() {
            return;
        }
        for (new_index, &(_, node)) in nodes.iter().enumerate() {
            let index = self.indexes[node];
            assert_eq!(self.members[old].swap_remove(index), node);
            if let Some(&moved) = self.members[old].get(index) {
                self.indexes[moved] = index;
            }
            (self.classes[node], self.indexes[node]) = (new, new_index);
        }
        self.members.push(nodes.iter().map(|it| it.1).collect());
        self.is_pending.push(false);

        // Splitting by the smaller half is enough, which is what bounds the time.
        let next = if self.is_pending[old] || nodes.len() <= self.members[old].len() { new } else { old };
        self.is_pending[next] = true;
        self.pending.push(next);
    }
}
