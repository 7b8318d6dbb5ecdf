//! The subject of a dead letter: `dead_letter.subject` and the tokens of `dead_letter.subject_tokens`.

use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_base::subject::{SubjectError, SubjectPattern};
use jetsink_delivery::Rejection;

use super::message_id::push_escaped;
use super::settings::SubjectToken;

/// The reasons that only a transform or encryption gives.
const TRANSFORM_REASONS: [ReasonCode; 5] = [
    ReasonCode::EncryptionFailed,
    ReasonCode::DecodeFailed,
    ReasonCode::ExpressionFailed,
    ReasonCode::PathMismatch,
    ReasonCode::MaskBypassed,
];

/// The subjects of the dead letters of one durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LetterSubject {
    base: String,
    tokens: Vec<SubjectToken>,
    stream: String,
    consumer: String,
    has_transform: bool,
}

impl LetterSubject {
    /// Subjects that begin with `base`.
    #[must_use]
    pub fn new(base: &str, tokens: &[SubjectToken], stream: &str, consumer: &str) -> Self {
        Self {
            base: base.to_owned(),
            tokens: tokens.to_vec(),
            stream: stream.to_owned(),
            consumer: consumer.to_owned(),
            has_transform: false,
        }
    }

    /// Says whether a transform can reject messages. Without one, a stream need not capture the
    /// subjects of its stage and reasons.
    #[must_use]
    pub fn with_transform(self, has_transform: bool) -> Self {
        Self {
            has_transform,
            ..self
        }
    }

    /// The subject of one dead letter.
    #[must_use]
    pub fn of(&self, rejection: &Rejection) -> String {
        self.render(Some((rejection.stage, rejection.reason)))
    }

    /// A pattern for every subject that is used.
    ///
    /// # Errors
    /// The base is not a subject.
    pub fn pattern(&self) -> Result<SubjectPattern, SubjectError> {
        SubjectPattern::parse(&self.render(None))
    }

    /// Every subject that a dead letter can get. There is more than one only if stage or reason are tokens.
    #[must_use]
    pub fn all(&self) -> Vec<String> {
        let pairs = Stage::ALL
            .iter()
            .flat_map(|stage| ReasonCode::ALL.iter().map(|reason| (*stage, *reason)));
        let subjects = pairs
            .filter(|(stage, reason)| {
                self.has_transform
                    || (*stage != Stage::Transform && !TRANSFORM_REASONS.contains(reason))
            })
            .map(|pair| self.render(Some(pair)));
        let mut subjects: Vec<_> = subjects.collect();
        subjects.sort_unstable();
        subjects.dedup();
        subjects
    }

    /// The subject for a stage and a reason. Without them, their tokens are `*`.
    fn render(&self, rejection: Option<(Stage, ReasonCode)>) -> String {
        let mut subject = self.base.clone();
        for token in &self.tokens {
            subject.push('.');
            match token {
                SubjectToken::Stage => {
                    subject.push_str(rejection.map_or("*", |(stage, _)| stage.as_str()))
                }
                SubjectToken::Reason => {
                    subject.push_str(rejection.map_or("*", |(_, reason)| reason.as_str()))
                }
                SubjectToken::Stream => push_escaped(&mut subject, &self.stream),
                SubjectToken::Consumer => push_escaped(&mut subject, &self.consumer),
            }
        }
        subject
    }
}

#[cfg(test)]
mod tests {
    use jetsink_base::reason::ErrorType;

    use super::*;

    #[test]
    fn facts_become_tokens_in_the_order_of_the_setting() {
        let tokens = [
            SubjectToken::Reason,
            SubjectToken::Consumer,
            SubjectToken::Stage,
            SubjectToken::Stream,
        ];
        let subject = LetterSubject::new("dlq", &tokens, "OR.D*", "a>ü%");
        let rejection = Rejection {
            stage: Stage::Size,
            reason: ReasonCode::PayloadTooLarge,
            error_type: ErrorType::SizePolicyViolation,
            detail: String::new(),
            quote: None,
            position: None,
        };
        assert_eq!(
            subject.of(&rejection),
            "dlq.payload_too_large.a%3E%C3%BC%25.size.OR%2ED%2A"
        );
        let pattern = subject.pattern().unwrap();
        assert_eq!(pattern.as_str(), "dlq.*.a%3E%C3%BC%25.*.OR%2ED%2A");
        let names_transform =
            |one: &String| one.contains("transform") || one.contains("expression");
        assert!(!subject.all().iter().any(names_transform));
        let all = subject.clone().with_transform(true).all();
        assert_eq!(all.len(), Stage::ALL.len() * ReasonCode::ALL.len());
        assert!(all.contains(&subject.of(&rejection)));
        for one in &all {
            assert!(
                pattern.matches(one) && SubjectPattern::parse(one).unwrap().is_literal(),
                "{one}"
            );
        }
    }

    #[test]
    fn without_tokens_there_is_one_subject() {
        let subject = LetterSubject::new("dlq.orders", &[], "S", "c");
        assert_eq!(subject.all(), ["dlq.orders"]);
        assert_eq!(subject.pattern().unwrap().as_str(), "dlq.orders");
    }
}
