//! `--to 'exec:PROGRAM ARGUMENT…'` for a plug-in, and `--to 'command:PROGRAM ARGUMENT…'` for a
//! command that runs once for each message.

use jetsink_base::value::InvalidValue;
use jetsink_sinks_contract::{Address, Destination, Forms, Shorthand};

use super::settings::ExecSettings;
use super::shell_syntax::doubt;

impl Shorthand for ExecSettings {
    fn forms(&self) -> Forms {
        Forms::new("command:PROGRAM, exec:PLUGIN", &["command", "exec"])
    }

    fn read(&self, address: &Address<'_>) -> Result<Destination, InvalidValue> {
        let is_for_each_message = address.text.starts_with("command:");
        if address
            .rest()
            .contains(['\'', '"', '\\', '|', '<', '>', ';'])
        {
            return Err(InvalidValue::new(
                "has a character that only a shell understands, and the command is only split at spaces",
                if is_for_each_message {
                    "put the command into a script, and write it like 'command:sh handle.sh'"
                } else {
                    "write sink.exec.command in a configuration file, or put the command into a script"
                },
            ));
        }
        let words = address.rest().split_whitespace();
        let command: Vec<_> = words.map(str::to_owned).collect();
        if command.is_empty() {
            return Err(InvalidValue::new(
                "names no program",
                "write it like 'command:./handle.sh', or for a plug-in like 'exec:python3 plugin.py'",
            ));
        }
        let warning = doubt(&command);
        let mut destination = Destination::new(command.join("\n")).with_value("command", command);
        if is_for_each_message {
            destination = destination
                .with_value("each_message", true)
                .with_warning(warning);
        }
        Ok(destination)
    }
}
