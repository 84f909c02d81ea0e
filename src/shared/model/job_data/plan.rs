//! Validates the names and the order of a task's processes, for the client and the executor.
//!
//! Regular and final processes are separate plans, and each constraint lies within one of them. No process waits for a
//! daemon or for itself, and only ephemeral processes wait for ephemeral ones.

use super::Process;
use std::collections::BTreeMap;
use thiserror::Error;

/// Maximum length of a process name, which is also a directory name.
const NAME_BYTES_MAX: usize = 200;

/// Processes that cannot be run as ordered.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{message}")]
pub struct PlanError {
    /// The path within the task, such as `.constraints[0].order`.
    pub field: String,
    pub message: String,
}

/// For each process, the processes that it waits for, with the first constraint that orders the two.
type Edges = Vec<BTreeMap<usize, usize>>;

/// Returns, for each process, the indexes of the processes that must finish before it starts.
///
/// # Errors
///
/// Returns the first violated rule.
pub fn predecessors(
    processes: &[Process],
    orders: &[Vec<String>],
) -> Result<Vec<Vec<usize>>, PlanError> {
    let index = index_names(processes)?;
    let mut edges: Edges = vec![BTreeMap::new(); processes.len()];
    for (at, order) in orders.iter().enumerate() {
        let find = |name: &String| {
            let unknown = || order_error(at, format!("unknown process '{name}'"));
            index.get(name.as_str()).copied().ok_or_else(unknown)
        };
        let chain = order.iter().map(find).collect::<Result<Vec<_>, _>>()?;
        for pair in chain.windows(2) {
            if let Some(message) = conflict(&processes[pair[0]], &processes[pair[1]]) {
                return Err(order_error(at, message));
            }
            edges[pair[1]].entry(pair[0]).or_insert(at);
        }
    }
    if let Some((at, cycle)) = find_cycle(&edges) {
        let names: Vec<&str> = cycle
            .iter()
            .map(|it| processes[*it].name.as_str())
            .collect();
        return Err(order_error(
            at,
            format!("ordering cycle: {}", names.join(" < ")),
        ));
    }
    Ok(edges
        .into_iter()
        .map(|it| it.into_keys().collect())
        .collect())
}

fn order_error(at: usize, message: String) -> PlanError {
    let field = format!(".constraints[{at}].order");
    PlanError { field, message }
}

fn index_names(processes: &[Process]) -> Result<BTreeMap<&str, usize>, PlanError> {
    if processes.is_empty() {
        return Err(PlanError {
            field: ".processes".to_owned(),
            message: "a task needs at least one process".to_owned(),
        });
    }
    let mut index = BTreeMap::new();
    for (at, Process { name, .. }) in processes.iter().enumerate() {
        let is_valid = (1..=NAME_BYTES_MAX).contains(&name.len())
            && !name.starts_with('.')
            && !name.contains(['/', '\0']);
        let message = if !is_valid {
            format!(
                "'{name:.80}' is not a valid process name: it must have 1 to {NAME_BYTES_MAX} bytes, \
                 no slash and no leading dot"
            )
        } else if index.insert(name.as_str(), at).is_some() {
            format!("duplicate process name '{name}'")
        } else {
            continue;
        };
        let field = format!(".processes[{at}].name");
        return Err(PlanError { field, message });
    }
    Ok(index)
}

/// Explains why `then` cannot wait for `first`, if so.
fn conflict(first: &Process, then: &Process) -> Option<String> {
    let (before, after) = (&first.name, &then.name);
    if first.is_final != then.is_final {
        Some(format!(
            "cannot order final and ordinary processes together: '{before}' and '{after}'"
        ))
    } else if first.daemon {
        Some(format!(
            "'{after}' waits for the daemon '{before}', which never finishes"
        ))
    } else if first.ephemeral && !then.ephemeral {
        Some(format!(
            "'{after}' waits for '{before}', which is ephemeral while '{after}' is not"
        ))
    } else {
        None
    }
}

/// Returns a cycle and the constraint that closes it. The search is iterative, because chains can be long.
fn find_cycle(edges: &Edges) -> Option<(usize, Vec<usize>)> {
    let mut unvisited: Vec<_> = edges.iter().map(BTreeMap::iter).collect();
    let mut depths = vec![None; edges.len()];
    for root in 0..edges.len() {
        let mut path = vec![root];
        while let Some(&last) = path.last() {
            depths[last] = Some(path.len() - 1);
            let Some((&before, &at)) = unvisited[last].next() else {
                depths[last] = None;
                path.pop();
                continue;
            };
            path.push(before);
            if let Some(depth) = depths[before] {
                return Some((at, path.drain(depth..).rev().collect()));
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(names: &[&str], orders: &[&[&str]]) -> Result<Vec<Vec<usize>>, PlanError> {
        let process = |name: &&str| Process {
            name: (*name).to_owned(),
            daemon: *name == "d",
            ephemeral: *name == "e",
            is_final: *name == "f",
            ..Process::default()
        };
        let order = |names: &&[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let processes: Vec<_> = names.iter().map(process).collect();
        predecessors(&processes, &orders.iter().map(order).collect::<Vec<_>>())
    }

    #[test]
    fn acyclic_orders_yield_predecessors() {
        let orders: [&[&str]; 4] = [&["a", "b"], &["b", "c"], &["a", "c"], &["a", "b", "d"]];
        let expected = vec![vec![], vec![0], vec![0, 1], vec![1]];
        assert_eq!(plan(&["a", "b", "c", "d"], &orders), Ok(expected));
    }

    #[test]
    fn invalid_orders_name_their_constraint() {
        for (order, part) in [
            (["a", "a"], "ordering cycle: a < a"),
            (["c", "b"], "ordering cycle: c < b < c"),
            (["d", "a"], "daemon"),
            (["e", "a"], "ephemeral"),
            (["f", "a"], "final"),
            (["x", "a"], "unknown process 'x'"),
        ] {
            let names = ["c", "b", "a", "d", "e", "f"];
            let error = plan(&names, &[&["a", "b", "c"], &order]).unwrap_err();
            assert!(error.message.contains(part), "{error}");
            assert_eq!(error.field, ".constraints[1].order", "{error}");
        }
    }

    #[test]
    fn names_must_be_unique_directory_names() {
        for name in ["", "..", ".logs", "a/b", "a\0", &"x".repeat(201), "a"] {
            let error = plan(&["a", name], &[]).unwrap_err();
            assert_eq!(error.field, ".processes[1].name", "{error}");
        }
        assert_eq!(plan(&[], &[]).unwrap_err().field, ".processes");
    }
}
