//! Runs the checks of a draft, and reports their problems with the exit code.

use std::process::ExitCode;

use jetsink_base::error::chain;
use jetsink_config::{ConfigError, Loaded, Settings};
use jetsink_diagnostics::Code;
use jetsink_nats::NatsError;
use jetsink_operations::setup::flags::default_table::kept_columns;
use jetsink_operations::setup::flags::{Document, Draft, DraftError, Survey, SurveyError};
use jetsink_pipeline::check_sink;

use super::{CommandLine, EXIT_USAGE};
use crate::output::to_stderr;
use crate::{CommandConnection, EXIT_CONFIG, EXIT_UNAVAILABLE, block_on, fail, settings};

/// An error that ends the command.
pub(crate) trait Report {
    /// Reports it, and returns the exit code.
    fn report(&self) -> ExitCode;
}

impl Report for DraftError {
    fn report(&self) -> ExitCode {
        let code = match self {
            Self::NeedsDurable(_) | Self::SeveralIds { .. } => EXIT_USAGE,
            Self::PlainLogin { .. } => EXIT_CONFIG,
        };
        fail(code, &self.to_string())
    }
}

impl Report for SurveyError {
    fn report(&self) -> ExitCode {
        let code = match self {
            Self::Server(error) if !error.is_configuration() => EXIT_UNAVAILABLE,
            Self::Server(_)
            | Self::WorkQueue(_)
            | Self::OtherStart(_)
            | Self::UnsettledBeforeStart { .. } => EXIT_CONFIG,
        };
        let hint = if matches!(self, Self::Server(NatsError::Connect(_))) {
            " (without a file: by the flags of the same meaning, such as --server or --context)"
        } else {
            ""
        };
        fail(code, &format!("{}{hint}", chain(self)))
    }
}

/// The checks of a document, with their problems on standard error.
pub(crate) trait DocumentChecks {
    /// # Errors
    /// The problems have been reported.
    fn load(&self) -> Result<Loaded, ExitCode>;

    /// Reports why it is not valid, and returns the exit code.
    fn report(&self, error: &ConfigError) -> ExitCode;
}

impl DocumentChecks for Document {
    fn load(&self) -> Result<Loaded, ExitCode> {
        self.check().map_err(|error| self.report(&error))
    }

    fn report(&self, error: &ConfigError) -> ExitCode {
        let ConfigError::Invalid(problems) = error else {
            return fail(EXIT_CONFIG, &error.to_string());
        };
        let mut lines = self.describe(problems);
        lines.extend(settings::pointer_for(problems));
        fail(EXIT_CONFIG, &lines.join("\n"))
    }
}

/// The checks of a draft, with their problems on standard error.
pub(crate) trait DraftChecks {
    /// The pipeline that `jetsink run` makes of the same flags.
    fn settings(self) -> Result<Settings, ExitCode>;

    /// Loads the pipeline, which then knows that flags describe it.
    fn load(&self) -> Result<Loaded, ExitCode>;

    /// Checks the flags, and compares them with the server.
    ///
    /// # Errors
    /// The flags are not valid. The problems have been reported.
    fn survey(
        &mut self,
        server: &CommandConnection,
    ) -> Result<Result<Survey, SurveyError>, ExitCode>;

    /// Warns on standard error if `--to` probably does not mean what the user expects.
    fn warn_of_destination(&self);

    /// With `--key`, refuses an index whose mapping would leave the documents unsearchable.
    fn refuse_index_of_records(&self) -> Result<(), ExitCode>;
}

impl DraftChecks for Draft {
    fn settings(mut self) -> Result<Settings, ExitCode> {
        let survey = self.survey(&CommandConnection::new("setup")?)?;
        let survey = survey.map_err(|error| error.report())?;
        self.warn_of_destination();
        let mut settings = self.load()?.settings;
        self.record_filter(&mut settings);
        survey.await_missing_dead_letter_stream(&mut settings);
        Ok(settings)
    }

    fn load(&self) -> Result<Loaded, ExitCode> {
        let mut loaded = self.for_run().load()?;
        let origin = CommandLine::of_draft(self).flag_origin(self);
        loaded.settings.location.flags = Some(Box::new(origin));
        Ok(loaded)
    }

    fn survey(
        &mut self,
        server: &CommandConnection,
    ) -> Result<Result<Survey, SurveyError>, ExitCode> {
        let settings = self.for_run().load()?.settings;
        let exact_start = self.exact_start();
        let survey = server.try_run(&settings, async |connection| {
            Survey::read(connection, &settings, exact_start).await
        });
        let survey = survey.flatten();
        let durable = (survey.as_ref().ok()).and_then(|survey| survey.durable.as_ref());
        let kept = block_on(Box::pin(kept_columns(&settings, durable)))?;
        self.assignments.extend(kept);
        Ok(match survey {
            Ok(survey) => self.adapt(&survey, &settings.consumer).map(|()| survey),
            Err(error) => Err(error.into()),
        })
    }

    fn warn_of_destination(&self) {
        if let Some(warning) = self
            .sink
            .as_ref()
            .and_then(|(_, destination)| destination.warning())
        {
            to_stderr(&format!("Warning: {warning}\n"));
        }
    }

    fn refuse_index_of_records(&self) -> Result<(), ExitCode> {
        if !self.has_document_key() {
            return Ok(());
        }
        let settings = self.for_run().load()?.settings;
        let findings = block_on(Box::pin(check_sink(&settings)))?.findings;
        match findings
            .iter()
            .find(|finding| finding.code == Code::IndexOfRecords)
        {
            Some(finding) => Err(fail(EXIT_CONFIG, &format!("--key: {}", finding.text()))),
            None => Ok(()),
        }
    }
}
