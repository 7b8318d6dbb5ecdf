//! One message, in its two forms.
//!
//! The [`envelope`] is the message as the server delivered it. The [`record`] adds its parsed body,
//! and is what stages and sinks read. Neither can settle a message: only the states in
//! [`delivery`](crate::delivery) can.

pub mod envelope;
pub(crate) mod expression;
pub(crate) mod proposal;
pub mod record;
