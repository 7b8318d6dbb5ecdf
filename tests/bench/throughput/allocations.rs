//! Counts the allocations of an unchanged program, with the library behind memusage(1). It is part of glibc.

/// With this variable a program counts its allocations, and prints a summary to standard error when it exits.
pub(crate) const COUNT: (&str, &str) = ("LD_PRELOAD", "libmemusage.so");

/// The calls of malloc, realloc and calloc in the summary.
pub(crate) fn read(standard_error: &str) -> u32 {
    let calls = |row: &str| {
        let (_, columns) = standard_error
            .rsplit_once(row)
            .expect("the bench needs libmemusage.so of glibc");
        // A colour code comes before the number.
        columns
            .split_whitespace()
            .nth(1)
            .unwrap()
            .parse::<u32>()
            .unwrap()
    };
    ["malloc|", "realloc|", "calloc|"]
        .into_iter()
        .map(calls)
        .sum()
}
