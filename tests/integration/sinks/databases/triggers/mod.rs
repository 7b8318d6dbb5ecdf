//! Tables with triggers and foreign keys: each message ends as one row or one dead letter.

mod bookings;
mod error_origins;
mod seeded;
mod stored_messages;
mod waits;
