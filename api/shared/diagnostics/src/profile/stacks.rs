//! How often each stack was seen.

use std::collections::HashMap;

use super::code::FunctionKey;

/// Most different stacks, of at most 512 bytes each. Later ones keep only their innermost function.
const MAX_STACKS: usize = 32_768;

#[derive(PartialEq, Eq, Hash)]
pub(super) struct Stack {
    pub(super) thread_name: String,
    /// Indexes of functions, the innermost first.
    pub(super) functions: Vec<u32>,
}

#[derive(Default)]
pub(super) struct StackCounts {
    pub(super) functions: Vec<FunctionKey>,
    indexes: HashMap<FunctionKey, u32>,
    pub(super) periods: HashMap<Stack, u64>,
    /// CPU time without a stack.
    pub(super) lost_periods: u64,
}

impl StackCounts {
    pub(super) fn add(&mut self, thread_name: &str, frames: &[FunctionKey], periods: u64) {
        if frames.is_empty() {
            return self.add_lost(periods);
        }

        let functions = frames.iter().map(|function| self.index_of(*function)).collect();
        let mut stack = Stack { thread_name: thread_name.into(), functions };
        if self.periods.len() >= MAX_STACKS && !self.periods.contains_key(&stack) {
            stack = Stack { thread_name: String::new(), functions: vec![stack.functions[0]] };
        }
        *self.periods.entry(stack).or_default() += periods;
    }

    pub(super) fn add_lost(&mut self, periods: u64) {
        self.lost_periods += periods;
    }

    fn index_of(&mut self, function: FunctionKey) -> u32 {
        *self.indexes.entry(function).or_insert_with(|| {
            self.functions.push(function);
            self.functions.len() as u32 - 1
        })
    }
}
