//! What the console calls a pipeline.

use jetsink_admin::Pipeline;
use jetsink_base::derived_durable;
use jetsink_operations::dead_letters::durables::CountsByDurable;
use jetsink_operations::dead_letters::pipelines::KnownPipelines;

use super::text::long;

/// Returns the pipeline's name in its directory. For a derived durable without such a name, returns
/// the stream and the destination. `None` if the user has named the durable.
pub(super) fn title_of(pipelines: &KnownPipelines, stream: &str, durable: &str) -> Option<String> {
    let pipeline = pipelines.of_durable(stream, durable);
    if let Some(name) = pipeline.and_then(|pipeline| pipeline.name.clone()) {
        return Some(name);
    }
    if !derived_durable::is_derived(durable) {
        return None;
    }
    // A dead letter does not name the destination, but the durable begins with the kind of its sink.
    let destination = pipeline.map_or_else(
        || durable.to_owned(),
        |pipeline| pipeline.settings().sink_facts().destination,
    );
    let names = Pipeline {
        stream: stream.to_owned(),
        durable: durable.to_owned(),
        destination,
        has_ledger: false,
    };
    Some(names.route())
}

/// Lists the number of dead letters of each pipeline.
pub(super) fn counts_by_title(counts: &CountsByDurable, pipelines: &KnownPipelines) -> String {
    long(&counts.listed(|stream, durable| title_of(pipelines, stream, durable)))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use jetsink_config::{self as config, Environment};

    use super::*;

    #[test]
    fn a_derived_name_gives_way_to_the_stream_and_a_known_destination() {
        let known = "file-1c5f6ab32ed6";
        let text = format!(
            "nats.servers = ['127.0.0.1:1']\nconsumer = {{ stream = 'S', durable = '{known}' }}\n\
             sink = {{ type = 'file', file.directory = '/out' }}"
        );
        let file = Path::new("a.toml");
        let loaded = config::parse(&text, file, &Environment::with([])).unwrap();
        let pipelines = KnownPipelines::of_file(file, loaded);
        for (durable, expected) in [
            (known, Some("S → directory /out")),
            ("http-0123456789ab", Some("S → http-0123456789ab")),
            ("archive", None),
        ] {
            assert_eq!(title_of(&pipelines, "S", durable).as_deref(), expected);
        }
    }
}
