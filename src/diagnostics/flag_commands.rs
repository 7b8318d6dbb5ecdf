//! What advice can offer to a pipeline without a file.

/// The commands for a shell that follow from the flags of `jetsink run`. They have no secrets.
#[derive(Clone, Debug)]
pub struct FlagCommands {
    /// The same run, with a type for each column that the table lacks.
    pub run: String,
    /// The same run with `--propose-columns`.
    pub run_proposal: String,
    /// Introduces a command: `run`, or what to set before it.
    pub instruction: String,
}

/// What is known of flags that describe a whole pipeline, whichever command they were given to.
#[derive(Clone, Debug)]
pub struct FlagOrigin {
    /// Whether the name of the durable follows from the flags.
    pub derives_durable: bool,
    /// The `jetsink init` that saves the flags as `file`.
    pub init: String,
    /// A name that no file has yet.
    pub file: String,
    /// Introduces that command: `run`, or what to set before it.
    pub instruction: String,
}
