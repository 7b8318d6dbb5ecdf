//! One message, in its two forms.
//!
//! The [`envelope`] is the message as the server delivered it. The [`record`] adds its parsed body,
//! and is what stages and sinks read. Neither can settle a message: only the states in
//! `jetsink-delivery` can.
//!
//! | module | what it holds |
//! |---|---|
//! | [`envelope`] | subject, headers, payload and the place in the stream |
//! | [`record`] | the parsed body, field paths, templates, and the line that a file gets |
//! | [`expression`] | the expressions of transforms, columns and bodies |
//! | [`proposal`] | the shapes of sampled values, from which columns are proposed |

pub mod envelope;
pub mod expression;
pub mod proposal;
pub mod record;
