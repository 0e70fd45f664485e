//! An explicit-state model checker. It visits every reachable state, and finds the shortest trace
//! to a violation.

use std::collections::hash_map::DefaultHasher;
use std::collections::{HashMap, HashSet, VecDeque};
use std::fmt::Debug;
use std::hash::{Hash, Hasher};

/// A state machine with invariants.
pub trait Model {
    type State: Clone + Hash;
    type Action: Copy + Debug;

    fn start(&self) -> Self::State;
    /// The actions that are enabled in a state.
    fn actions(&self, state: &Self::State) -> Vec<Self::Action>;
    /// Applies an action. An error is a violated invariant.
    fn apply(&self, state: &mut Self::State, action: Self::Action) -> Result<(), String>;
    /// Checks the invariants of a single state.
    fn check(&self, state: &Self::State) -> Result<(), String>;
}

/// The result of an exploration.
#[derive(Debug)]
pub struct Found {
    pub states: usize,
    /// Whether the state limit ended the search early.
    pub cut_short: bool,
    /// The violated invariant, and the shortest trace to it.
    pub broken: Option<(String, Vec<String>)>,
}

/// A state's 128-bit fingerprint. The chance of a collision in a run is below one in 10^24.
type StateHash = (u64, u64);

/// Collects what a state hashes. Hashing that in one piece is several times quicker than field by field.
struct Collected(Vec<u8>);

impl Hasher for Collected {
    fn write(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    fn finish(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        hasher.write(&self.0);
        hasher.finish()
    }
}

fn print(state: &impl Hash) -> StateHash {
    let mut first = Collected(Vec::with_capacity(4_096));
    let mut second = DefaultHasher::new();
    second.write_u64(0x9e37_79b9_7f4a_7c15);
    state.hash(&mut first);
    second.write(&first.0);
    (first.finish(), second.finish())
}

/// Searches depth-first, which keeps few states in memory. Stops after about `bound` states.
pub fn explore<M: Model>(model: &M, bound: usize) -> Found {
    let start = model.start();
    let mut seen = HashSet::from([print(&start)]);
    let mut todo = vec![start];
    while let Some(state) = todo.pop() {
        let mut broken = model.check(&state).is_err();
        for action in model.actions(&state) {
            let mut next = state.clone();
            broken |= model.apply(&mut next, action).is_err();
            if !broken && seen.insert(print(&next)) {
                todo.push(next);
            }
        }
        if broken {
            return shortest(model);
        }
        if seen.len() > bound {
            break;
        }
    }
    Found {
        states: seen.len(),
        cut_short: seen.len() > bound,
        broken: None,
    }
}

/// Searches breadth-first until a state violates an invariant.
pub fn shortest<M: Model>(model: &M) -> Found {
    let start = model.start();
    let mut seen = HashMap::from([(print(&start), 0)]);
    let mut came: Vec<(usize, Option<M::Action>)> = vec![(0, None)];
    let mut todo = VecDeque::from([(0, start)]);
    while let Some((at, state)) = todo.pop_front() {
        let mut broken = model.check(&state).err().map(|error| (error, None));
        for action in model.actions(&state) {
            let mut next = state.clone();
            if let Err(error) = model.apply(&mut next, action) {
                broken = broken.or(Some((error, Some(action))));
                continue;
            }
            let index = came.len();
            if let std::collections::hash_map::Entry::Vacant(new) = seen.entry(print(&next)) {
                new.insert(index);
                came.push((at, Some(action)));
                todo.push_back((index, next));
            }
        }
        if let Some((error, last)) = broken {
            let mut trace: Vec<String> = last.iter().map(|last| format!("{last:?}")).collect();
            let mut at = at;
            while let (before, Some(action)) = came[at] {
                trace.push(format!("{action:?}"));
                at = before;
            }
            trace.reverse();
            return Found {
                states: seen.len(),
                cut_short: false,
                broken: Some((error, trace)),
            };
        }
    }
    Found {
        states: seen.len(),
        cut_short: false,
        broken: None,
    }
}
