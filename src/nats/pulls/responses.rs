//! Notices when the JetStream API sends only one response to each pull. This happens where
//! another account exports the API with the default response type.

/// After this number of silent rounds in a row it is certain.
const SURE: u32 = 2;

/// Counts responses. A round lasts from the first open pull to the end of the last one.
#[derive(Debug, Default)]
pub(super) struct Responses {
    pulls: u32,
    responses: u32,
    silent_rounds: u32,
}

impl Responses {
    /// A pull was sent, while `open` others were open.
    pub(super) const fn asked(&mut self, open: usize) {
        if open == 0 {
            (self.pulls, self.responses) = (0, 0);
        }
        self.pulls = self.pulls.saturating_add(1);
    }

    /// A response has arrived. Returns true if a pull has got more than one.
    pub(super) const fn came(&mut self) -> bool {
        self.responses = self.responses.saturating_add(1);
        let are_several = self.responses > self.pulls;
        if are_several {
            self.silent_rounds = 0;
        }
        are_several
    }

    /// The server is silent. Returns true if it is certain that no pull gets a second response.
    pub(super) const fn fell_silent(&mut self) -> bool {
        // Without any response the reason is another one: no leader, or a server that hangs.
        self.silent_rounds = if self.responses == 0 {
            0
        } else {
            self.silent_rounds.saturating_add(1)
        };
        self.silent_rounds >= SURE
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_answer_and_silence_twice_in_a_row_is_sure() {
        let mut responses = Responses::default();
        let mut round = |count: u32| {
            responses.asked(0);
            let several = (0..count).fold(false, |_, _| responses.came());
            (several, responses.fell_silent())
        };
        assert_eq!(round(1), (false, false));
        assert_eq!(round(0), (false, false), "a server that hangs");
        assert_eq!(round(1), (false, false));
        assert_eq!(round(1), (false, true));
        assert_eq!(round(2), (true, false), "it responses on");
    }
}
