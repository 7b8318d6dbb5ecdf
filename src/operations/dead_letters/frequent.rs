//! Finds the most frequent values in bounded memory. The publishers of dead letters decide how many
//! different values there are.

use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Memory for the values that are counted one by one.
const DEFAULT_MAX_BYTES: usize = 64 << 20;
/// Bytes that a value takes besides its text.
const OVERHEAD_BYTES: usize = 64;

/// Bounds for how often a value occurred. They are equal as long as all values fit into memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CountBounds {
    pub at_least: u64,
    pub at_most: u64,
}

/// The counts of all values. When the memory is full, the rarer half is forgotten. So a frequent
/// value is found, however late it first occurs.
#[derive(Debug)]
pub struct FrequentValues {
    values: BTreeMap<String, CountBounds>,
    max_bytes: usize,
    bytes: usize,
    total: u64,
    /// An upper bound for the count of any forgotten value. A value that looks new may have
    /// occurred this often before.
    forgotten: u64,
}

impl Default for FrequentValues {
    fn default() -> Self {
        Self::within(DEFAULT_MAX_BYTES)
    }
}

impl FrequentValues {
    /// Creates a counter that uses about `max_bytes` of memory at most.
    pub const fn within(max_bytes: usize) -> Self {
        Self {
            values: BTreeMap::new(),
            max_bytes,
            bytes: 0,
            total: 0,
            forgotten: 0,
        }
    }

    pub fn add(&mut self, value: &str) {
        self.total += 1;
        if let Some(count) = self.values.get_mut(value) {
            count.at_least += 1;
            count.at_most += 1;
            return;
        }
        if self.bytes >= self.max_bytes {
            self.forget_rare_values();
        }
        self.bytes += value.len() + OVERHEAD_BYTES;
        self.values.insert(
            value.to_owned(),
            CountBounds {
                at_least: 1,
                at_most: self.forgotten + 1,
            },
        );
    }

    fn forget_rare_values(&mut self) {
        let mut counts: Vec<u64> = self.values.values().map(|count| count.at_most).collect();
        let middle = counts.len() / 2;
        let median = *counts.select_nth_unstable(middle).1;
        self.values.retain(|_, count| count.at_most > median);
        self.bytes = self
            .values
            .keys()
            .map(|value| value.len() + OVERHEAD_BYTES)
            .sum();
        self.forgotten = median;
    }

    /// Returns the `limit` most frequent values, and the number of occurrences that their lower
    /// bounds do not account for.
    pub fn top(&self, limit: usize) -> (Vec<(&str, CountBounds)>, u64) {
        let mut all: Vec<_> = self
            .values
            .iter()
            .map(|(value, count)| (value.as_str(), *count))
            .collect();
        all.sort_by_key(|(value, count)| (Reverse(count.at_least), *value));
        all.truncate(limit);
        let listed: u64 = all.iter().map(|(_, count)| count.at_least).sum();
        (all, self.total - listed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn exactly(count: u64) -> CountBounds {
        CountBounds {
            at_least: count,
            at_most: count,
        }
    }

    #[test]
    fn the_most_frequent_values_come_first() {
        let mut counts = FrequentValues::default();
        for value in ["a", "b", "c", "b"] {
            counts.add(value);
        }
        assert_eq!(
            counts.top(2),
            (vec![("b", exactly(2)), ("a", exactly(1))], 1)
        );
    }

    #[test]
    fn a_frequent_value_is_found_after_the_memory_was_full() {
        let mut counts = FrequentValues::default();
        for value in ["early", "early", "late"] {
            counts.add(value);
        }
        let rare = DEFAULT_MAX_BYTES / 16_384 + 10;
        for number in 0..rare {
            counts.add(&format!("{number}{}", " ".repeat(16_384)));
        }
        for _ in 0..5 {
            counts.add("late");
        }
        assert!(counts.bytes < DEFAULT_MAX_BYTES);
        let expected = vec![
            (
                "late",
                CountBounds {
                    at_least: 5,
                    at_most: 6,
                },
            ),
            ("early", exactly(2)),
        ];
        assert_eq!(counts.top(2), (expected, u64::try_from(rare).unwrap() + 1));
    }
}
