//! Finds the sink that an address of `--to` names.

use std::path::Path;

use jetsink_base::value::{InvalidValue, Url};
use jetsink_sinks_contract::{Address, Destination, Forms};
use jetsink_sinks_kit::disk;

use crate::SinkTable;

/// The forms of the sink with this name, which only a file may be able to choose.
pub fn forms_of(sink: &str) -> Forms {
    let sinks = SinkTable::default();
    let mut shorthands = sinks.shorthands().into_iter();
    let of_file = Forms {
        own_part_keys: &["directory", "table"],
        ..Forms::new("", &[])
    };
    shorthands
        .find(|(name, _)| *name == sink)
        .map_or(of_file, |(_, sink)| sink.forms())
}

/// The name of the sink, and its keys.
///
/// # Errors
/// No sink of this build has this form, or the sink cannot read the address.
pub fn resolve(address: &Address<'_>) -> Result<(&'static str, Destination), InvalidValue> {
    let sinks = SinkTable::default();
    let shorthands = sinks.shorthands();
    let scheme = address.scheme();
    let chosen = shorthands
        .iter()
        .find(|(_, shorthand)| shorthand.forms().schemes.contains(&scheme));
    let Some((name, shorthand)) = chosen else {
        let forms: Vec<_> = shorthands
            .iter()
            .map(|(_, sink)| sink.forms().form)
            .collect();
        // The scheme for TLS ends with an s.
        let names = [scheme, scheme.strip_suffix('s').unwrap_or(scheme)];
        let left_out = names.into_iter().find_map(SinkTable::remedy_if_left_out);
        let remedy = left_out.unwrap_or_else(|| {
            format!(
                "write one of {}; begin a directory with ./ if its name has a colon or an equals sign",
                forms.join(", ")
            )
        });
        return Err(InvalidValue::new("has an unsupported URL scheme", remedy));
    };
    Ok((name, shorthand.read(address)?))
}

/// As [`resolve`], with the value of `--format`, which can choose the sink of a path.
pub fn resolve_for(
    address: &Address<'_>,
    format: Option<&str>,
) -> Result<(&'static str, Destination), InvalidValue> {
    let sinks = SinkTable::default();
    let format = format.filter(|_| address.as_path().is_some());
    let mut shorthands = sinks.shorthands().into_iter();
    let of_format =
        shorthands.find(|(_, sink)| format.is_some() && sink.forms().format_of_paths == format);
    let (sink, destination) = match of_format {
        Some((name, shorthand)) => (name, shorthand.read(address)?),
        None => resolve(address)?,
    };
    if !(forms_of(sink).has_directories && has_template(address)) {
        return Ok((sink, destination));
    }
    let remedy = format!(
        "for a directory for each value, end --to before the braces, and add the rest as in \
         --set 'sink.{sink}.partition={{payload.service}}'"
    );
    if address.as_path().is_some() && address.text.contains("${") {
        return Err(InvalidValue::new(
            "has ${…}, but jetsink does not replace variables",
            "let the shell replace it within double quotes, or write a file whose url_env names the variable",
        ));
    }
    if address.as_path().is_some() {
        return Err(InvalidValue::new("is not a template", remedy));
    }
    // The name of an object can have braces.
    let warning = format!("--to is not a template; {remedy}");
    Ok((sink, destination.with_warning(Some(warning))))
}

/// Whether the address has braces other than those of the daemon or its partition.
fn has_template(address: &Address<'_>) -> bool {
    let text = address.text.replace("{instance}", "");
    text.replace("{partition}", "").contains('{')
}

/// Whether the address is a local directory that the object_store sink has written.
pub fn holds_objects(address: &Address<'_>) -> bool {
    address
        .as_path()
        .is_some_and(|path| disk::holds_objects(Path::new(&path)))
}

/// The URL of a sink, normalized as for the name of a derived durable.
pub(crate) fn url_identity(url: &Url) -> String {
    match resolve(&Address::new(url.expose(), "")) {
        Ok((_, destination)) => destination.identity().to_owned(),
        Err(_) => url.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_guessed_address_gets_the_flags_that_it_means() {
        for (text, flag) in [
            ("nats://hub:4222", "/ARCHIVE/archive.{subject}"),
            ("logs/{payload.service}", "sink.file.partition"),
        ] {
            let refusal = resolve_for(&Address::new(text, ""), None).unwrap_err();
            assert!(refusal.remedy.contains(flag), "{}", refusal.remedy);
        }
        let own = Address::new("logs/{instance}/{partition}", "");
        assert!(resolve_for(&own, None).is_ok());
    }
}
