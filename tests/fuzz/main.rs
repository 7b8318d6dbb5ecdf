//! Fuzz targets: properties of the parsers that read data from strangers. Each property must hold for every input.
//!
//! An ordinary test run replays `corpus/`: seeds written by hand, and an archive of inputs that earlier fuzzing found.
//! `tests/fuzz/run.sh` builds this program with `--cfg fuzzing`. Then it is a libFuzzer program, which searches for new inputs.
#![cfg_attr(fuzzing, no_main)]

#[cfg(test)]
mod canonical_json;
#[cfg(test)]
mod dead_letter;
#[cfg(test)]
mod gate;
#[cfg(test)]
mod headers;
#[cfg(test)]
mod json_editor;
#[cfg(test)]
mod mission_metadata;
#[cfg(test)]
mod payload_json;
#[cfg(test)]
mod policy_config;
#[cfg(not(fuzzing))]
#[cfg(test)]
mod replay;
#[cfg(test)]
mod signatures;

/// Panics if an input breaks the property.
#[cfg(test)]
type Target = fn(&[u8]);

/// Each target by the name of its corpus.
#[cfg(test)]
const TARGETS: [(&str, Target); 8] = [
    ("canonical_json", canonical_json::check),
    ("dead_letter", dead_letter::check),
    ("headers", headers::check),
    ("json_editor", json_editor::check),
    ("mission_metadata", mission_metadata::check),
    ("payload_json", payload_json::check),
    ("policy_config", policy_config::check),
    ("signatures", signatures::check),
];

#[cfg(fuzzing)]
mod fuzzer {
    use std::sync::LazyLock;

    /// The one target that this process fuzzes.
    static TARGET: LazyLock<super::Target> = LazyLock::new(|| {
        let name =
            std::env::var("JETSINK_FUZZ_TARGET").expect("JETSINK_FUZZ_TARGET names a target");
        super::TARGETS
            .iter()
            .find(|(known, _)| *known == name)
            .expect("the target exists")
            .1
    });

    libfuzzer_sys::fuzz_target!(|data: &[u8]| TARGET(data));
}
