//! One message, in its two forms.
//!
//! The [`envelope`] is the message as the server delivered it. The [`record`] is what a sink stores
//! of it. Neither can settle a message: only the states in [`delivery`](crate::delivery) can.

pub mod envelope;
pub mod record;
