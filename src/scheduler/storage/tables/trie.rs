//! A persistent ordered set of records: a Patricia trie over key bytes.
//!
//! Task IDs have long common prefixes and are scattered in memory. A comparison-based tree reads about twenty of them
//! per lookup in a million entries. Here each branch stores the one byte offset at which its children differ, so only
//! the final key is read, and the path to a task does not grow with the tasks of other jobs.
//!
//! The depth of a leaf is at most the length of its key.

use std::fmt;
use std::slice;
use std::sync::Arc;

/// A record that contains its key.
pub(super) trait Keyed {
    /// Returns the key, which must not change while the record is in a trie.
    fn key(&self) -> &str;
}

/// Records ordered by key. A clone is cheap and immutable.
#[derive(Clone)]
pub(super) struct Trie<V> {
    root: Option<Node<V>>,
    len: usize,
}

/// A byte of a key. The end of the key, `None`, sorts before all bytes.
type Label = Option<u8>;

/// A node, labeled with the byte that its keys have at its parent's offset.
#[derive(Clone)]
enum Node<V> {
    Leaf(Label, Arc<V>),
    Branch(Label, Arc<Branch<V>>),
}

#[derive(Clone)]
struct Branch<V> {
    /// The first offset at which the keys below differ.
    offset: usize,
    /// At least two children, sorted by label.
    children: Vec<Node<V>>,
}

/// The point at which a key diverges from the keys in a trie.
#[derive(Clone, Copy)]
struct Fork {
    offset: usize,
    /// The label of the nearest existing key at that offset.
    other: Label,
}

fn label(key: &str, offset: usize) -> Label {
    key.as_bytes().get(offset).copied()
}

/// Returns the length of the common prefix.
fn common_length(a: &[u8], b: &[u8]) -> usize {
    fn equal<T: PartialEq>(a: &[T], b: &[T]) -> usize {
        a.iter().zip(b).take_while(|(a, b)| a == b).count()
    }
    let words = 8 * equal(a.as_chunks::<8>().0, b.as_chunks::<8>().0);
    words + equal(&a[words..], &b[words..])
}

fn has_key(record: &impl Keyed, key: &str) -> bool {
    // Most lookup keys share the record's own string.
    std::ptr::eq(record.key(), key) || record.key() == key
}

impl<V: Keyed + Clone> Trie<V> {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(super) fn get(&self, key: &str) -> Option<&Arc<V>> {
        let mut node = self.root.as_ref()?;
        loop {
            match node {
                Node::Leaf(_, record) => return has_key(&**record, key).then_some(record),
                Node::Branch(_, branch) => node = &branch.children[branch.search(key).ok()?],
            }
        }
    }

    /// Returns a mutable reference to a record's `Arc`. Clones may still share the record itself.
    pub(super) fn get_mut(&mut self, key: &str) -> Option<&mut Arc<V>> {
        let mut node = self.root.as_mut()?;
        loop {
            match node {
                Node::Leaf(_, record) => return has_key(&**record, key).then_some(record),
                Node::Branch(_, branch) => {
                    let index = branch.search(key).ok()?;
                    node = &mut Arc::make_mut(branch).children[index];
                }
            }
        }
    }

    /// Modifies the record for a key, creating it with `fresh` if necessary.
    pub(super) fn upsert<T>(
        &mut self,
        key: &str,
        fresh: impl FnOnce() -> V,
        change: impl FnOnce(&mut V) -> T,
    ) -> T {
        if let Some(record) = self.get_mut(key) {
            return change(Arc::make_mut(record));
        }
        let mut record = fresh();
        let result = change(&mut record);
        self.insert(Arc::new(record));
        result
    }

    /// Inserts a record, and returns the one that it replaces.
    pub(super) fn insert(&mut self, record: Arc<V>) -> Option<Arc<V>> {
        match &mut self.root {
            None => self.root = Some(Node::Leaf(None, record)),
            Some(root) => match root.fork(record.key()) {
                Some(fork) => root.insert(record, fork),
                None => return Some(std::mem::replace(self.get_mut(record.key())?, record)),
            },
        }
        self.len += 1;
        None
    }

    pub(super) fn remove(&mut self, key: &str) -> Option<Arc<V>> {
        let record = Arc::clone(self.get(key)?);
        self.root.take_if(|root| root.remove(key));
        self.len -= 1;
        Some(record)
    }

    pub(super) fn iter(&self) -> Iter<'_, V> {
        Iter(vec![self.root.as_slice().iter()])
    }

    /// Returns the records starting at this key.
    pub(super) fn iter_from(&self, key: &str) -> Iter<'_, V> {
        let fork = self.root.as_ref().and_then(|root| root.fork(key));
        let (mut above, mut nodes) = (Vec::new(), self.root.as_slice());
        while let Some((node, later)) = nodes.split_first() {
            if let Node::Branch(_, branch) = node
                && fork.is_none_or(|fork| branch.offset <= fork.offset)
            {
                above.push(later.iter());
                let found = branch.search(key);
                nodes = &branch.children[found.unwrap_or_else(|next| next)..];
                if found.is_ok() {
                    continue;
                }
            } else if fork.is_some_and(|fork| fork.other < label(key, fork.offset)) {
                nodes = later;
            }
            break;
        }
        above.push(nodes.iter());
        Iter(above)
    }

    /// Returns the records after this key, or all records for `None`.
    pub(super) fn iter_after(&self, key: Option<&str>) -> Iter<'_, V> {
        key.map_or_else(|| self.iter(), |key| self.iter_from(&format!("{key}\0")))
    }
}

impl<V> Branch<V> {
    /// Returns the index of the child for a key, or the position at which to insert one.
    fn search(&self, key: &str) -> Result<usize, usize> {
        let label = label(key, self.offset);
        self.children.binary_search_by_key(&label, Node::label)
    }
}

impl<V> Node<V> {
    fn label(&self) -> Label {
        let (Self::Leaf(label, _) | Self::Branch(label, _)) = self;
        *label
    }

    fn labelled(&self, label: Label) -> Self {
        match self {
            Self::Leaf(_, record) => Self::Leaf(label, Arc::clone(record)),
            Self::Branch(_, branch) => Self::Branch(label, Arc::clone(branch)),
        }
    }
}

impl<V: Keyed + Clone> Node<V> {
    /// Returns where `key` diverges, or `None` if it is present.
    fn fork(&self, key: &str) -> Option<Fork> {
        let mut node = self;
        let nearest = loop {
            match node {
                Self::Leaf(_, record) => break record.key(),
                // If no child matches, any will do. Keys often arrive in order, so the preceding one is likely cached.
                Self::Branch(_, branch) => {
                    let before = |next: usize| next.saturating_sub(1);
                    node = &branch.children[branch.search(key).unwrap_or_else(before)];
                }
            }
        };
        let offset = common_length(key.as_bytes(), nearest.as_bytes());
        let other = label(nearest, offset);
        (other != label(key, offset)).then_some(Fork { offset, other })
    }

    fn insert(&mut self, record: Arc<V>, fork: Fork) {
        let leaf = |record: Arc<V>| Self::Leaf(label(record.key(), fork.offset), record);
        if let Self::Branch(_, branch) = self
            && branch.offset <= fork.offset
        {
            let branch = Arc::make_mut(branch);
            return match branch.search(record.key()) {
                Ok(index) => branch.children[index].insert(record, fork),
                Err(index) => branch.children.insert(index, leaf(record)),
            };
        }
        let mut children = vec![self.labelled(fork.other), leaf(record)];
        children.sort_unstable_by_key(Self::label);
        let offset = fork.offset;
        *self = Self::Branch(self.label(), Arc::new(Branch { offset, children }));
    }

    /// Removes an existing key. Returns whether this node must be removed too.
    fn remove(&mut self, key: &str) -> bool {
        let Self::Branch(label, branch) = self else {
            return true;
        };
        let branch = Arc::make_mut(branch);
        if let Ok(index) = branch.search(key)
            && branch.children[index].remove(key)
        {
            branch.children.remove(index);
        }
        if let [only] = branch.children.as_slice() {
            *self = only.labelled(*label);
        }
        false
    }
}

/// An in-order iterator. Holds the remaining children of each branch on the current path.
pub(super) struct Iter<'a, V>(Vec<slice::Iter<'a, Node<V>>>);

impl<'a, V> Iterator for Iter<'a, V> {
    type Item = &'a Arc<V>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match self.0.last_mut()?.next() {
                Some(Node::Leaf(_, record)) => return Some(record),
                Some(Node::Branch(_, branch)) => self.0.push(branch.children.iter()),
                None => drop(self.0.pop()),
            }
        }
    }
}

impl<V> Default for Trie<V> {
    fn default() -> Self {
        Self { root: None, len: 0 }
    }
}

impl<V: Keyed + Clone + fmt::Debug> fmt::Debug for Trie<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_base::rng::Rng;
    use std::collections::BTreeMap;

    type Record = (String, u32);

    impl Keyed for Record {
        fn key(&self) -> &str {
            &self.0
        }
    }

    /// Generates keys that may be empty, be prefixes of each other, or differ within a multibyte character.
    fn any_key(rng: &mut Rng) -> String {
        let pieces = ["\0", "a", "ab", "job-1", "job-2", "é", "è"];
        let count = rng.index(4);
        (0..count)
            .map(|_| pieces[rng.index(pieces.len())])
            .collect()
    }

    fn branches(node: &Node<Record>) -> usize {
        match node {
            Node::Leaf(..) => 0,
            Node::Branch(_, branch) => 1 + branch.children.iter().map(branches).sum::<usize>(),
        }
    }

    fn check(trie: &Trie<Record>, model: &BTreeMap<String, Arc<Record>>, key: &str) {
        assert_eq!((trie.len(), trie.get(key)), (model.len(), model.get(key)));
        assert!(trie.iter_after(None).eq(model.values()));
        let from = model.values().filter(|record| record.key() >= key);
        assert!(trie.iter_from(key).eq(from), "{key:?} {trie:?}");
        let after = model.values().filter(|record| record.key() > key);
        assert!(trie.iter_after(Some(key)).eq(after), "{key:?} {trie:?}");
        assert!(trie.root.iter().all(|root| branches(root) < trie.len()));
    }

    #[test]
    fn trie_matches_ordered_map_and_clones_are_unaffected() {
        for seed in 0..60 {
            let mut rng = Rng::from_seed(seed);
            let keys: Vec<_> = (0..=2 * seed).map(|_| any_key(&mut rng)).collect();
            let (mut trie, mut model, mut kept) = (Trie::default(), BTreeMap::new(), Vec::new());
            for step in 0..400 {
                let key = &keys[rng.index(keys.len())];
                let record = Arc::new((key.clone(), step));
                match rng.below(4) {
                    0 => assert_eq!(
                        trie.insert(record.clone()),
                        model.insert(key.clone(), record)
                    ),
                    1 => {
                        trie.upsert(key, || (key.clone(), step), |record| record.1 += 1);
                        Arc::make_mut(model.entry(key.clone()).or_insert(record)).1 += 1;
                    }
                    _ => assert_eq!(trie.remove(key), model.remove(key)),
                }
                check(&trie, &model, key);
                if rng.one_in(3) {
                    kept.push((trie.clone(), model.clone()));
                }
            }
            for (trie, model) in kept {
                check(&trie, &model, &any_key(&mut rng));
            }
        }
    }

    #[test]
    fn nested_prefixes_work_up_to_maximum_key_length() {
        let (mut trie, longest) = (Trie::default(), "a".repeat(1_024));
        for length in 0..=longest.len() {
            trie.insert(Arc::new((longest[..length].to_owned(), 0)));
        }
        assert!(trie.clone().remove(&longest).is_some());
        assert!(trie.iter().map(|it| it.0.len()).eq(0..=longest.len()));
    }
}
