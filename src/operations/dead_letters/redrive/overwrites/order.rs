//! The order in which a redrive sends its letters. Pure.

use std::collections::HashMap;

/// Letters change places only within this many, so an interrupted redrive leaves few old letters behind.
const INTERLEAVED_LETTERS: usize = 2000;

/// Rearranges letters that are in the order of their originals, so that neighbours have different
/// targets and can be written concurrently. The letters of each target keep their order, and so do
/// those for which `target_of` returns `None`.
pub(crate) fn interleave<T: Copy>(letters: &mut [T], target_of: impl Fn(&T) -> Option<u64>) {
    for chunk in letters.chunks_mut(INTERLEAVED_LETTERS) {
        let mut counts: HashMap<u64, usize> = HashMap::new();
        let mut ranks = Vec::with_capacity(chunk.len());
        for letter in &*chunk {
            ranks.push(target_of(letter).map_or(1, |target| {
                let count = counts.entry(target).or_default();
                *count += 1;
                *count
            }));
        }
        let mut ranked: Vec<_> = ranks.into_iter().zip(chunk.iter().copied()).collect();
        ranked.sort_by_key(|(rank, _)| *rank);
        for (slot, (_, letter)) in chunk.iter_mut().zip(ranked) {
            *slot = letter;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_versions_of_all_targets_go_before_the_second_versions() {
        let mut letters = [11, 12, 13, 21, 22, 31];
        interleave(&mut letters, |letter| Some(letter / 10));
        assert_eq!(letters, [11, 21, 31, 12, 22, 13]);
    }
}
