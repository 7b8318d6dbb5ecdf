//! Raises a warning: logs each of its causes once, and shows all that last.

use jetsink_diagnostics::{Finding, Lifetime, Warning};

use super::Health;

/// The most causes of warnings that jetsink remembers, and the most that one warning names.
const MAX_CAUSES: usize = 256;
const MAX_NAMED_CAUSES: usize = 10;

/// One of the causes of a warning.
#[derive(Debug)]
pub(super) struct Cause {
    warning: Warning,
    /// Stays the same while the figures in the text change.
    key: String,
    text: String,
}

impl Health {
    /// Raises or renews a warning, for its declared lifetime. `key` tells its causes apart. A new
    /// cause goes into the log and the history, and the result says whether it was new.
    pub fn raise(&self, warning: Warning, key: &str, text: &str) -> bool {
        let is_new = self.note_cause(warning, key, text);
        if is_new {
            let Finding { code, remedy, .. } =
                self.remedies().finding(warning.code(), &text.into());
            tracing::warn!(code = code.as_str(), remedy, "{text}");
        }
        is_new
    }

    /// As [`raise`](Self::raise), with the code and the remedy of a finding.
    pub fn raise_finding(&self, warning: Warning, key: &str, finding: &Finding) -> bool {
        let text = finding.text();
        let is_new = self.note_cause(warning, key, &text);
        if is_new {
            tracing::warn!(code = finding.code.as_str(), "{text}");
        }
        is_new
    }

    fn note_cause(&self, warning: Warning, key: &str, text: &str) -> bool {
        let lifetime = warning.code().lifetime();
        let current = self.warnings();
        let mut causes = self.shared.causes.lock();
        causes.retain(|cause| current.contains_key(&cause.warning));
        let known = causes
            .iter_mut()
            .find(|cause| cause.warning == warning && cause.key == key);
        let is_new = known.is_none();
        match known {
            Some(_) if lifetime == Lifetime::Event => {}
            Some(cause) => text.clone_into(&mut cause.text),
            None => {
                if causes.len() == MAX_CAUSES {
                    causes.remove(0);
                }
                causes.push(Cause {
                    warning,
                    key: key.to_owned(),
                    text: text.to_owned(),
                });
                self.changed(text.to_owned());
            }
        }
        let matching = causes.iter().filter(|cause| cause.warning == warning);
        let mut texts: Vec<_> = matching
            .map(|cause| cause.text.replace('\n', " "))
            .collect();
        texts.drain(..texts.len().saturating_sub(MAX_NAMED_CAUSES));
        // A quiet pipeline renews its warnings less often.
        let delay = self.activity().quiet_pace().map(|pace| pace.poll);
        self.warn(
            warning,
            texts.join("; "),
            lifetime.duration() + delay.unwrap_or_default(),
        );
        is_new
    }

    /// Forgets the causes of a warning that have ended. The warning ends with its last cause.
    pub fn retain_causes(&self, warning: Warning, lasts: impl Fn(&str) -> bool) {
        let mut causes = self.shared.causes.lock();
        causes.retain(|cause| cause.warning != warning || lasts(&cause.key));
        if causes.iter().all(|cause| cause.warning != warning) {
            self.end_warning(warning);
        }
    }
}
