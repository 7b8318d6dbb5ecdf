//! Reads SQL that jetsink has not written itself: a user's statements, and the definitions in a
//! database's catalog.
//!
//! | file | what it does |
//! |---|---|
//! | `grammar` | splits SQL into tokens; the other files use only these |
//! | `defaults` | finds the columns and the functions in the default of a column |
//! | `late_messages` | tells whether a statement depends on the order of the messages |
//! | `statement` | tells what is certain about a statement that a user can have edited |
//! | `stores` | finds the columns in which a statement stores its placeholders unchanged |

mod defaults;
mod grammar;
mod late_messages;
mod statement;
mod stores;

pub use self::defaults::{calls_function, with_column_values};
pub use self::grammar::Grammar;
pub use self::grammar::{SqlToken, UnterminatedToken, is_in_word, quoted_name};
pub use self::statement::WrittenStatement;
pub use self::stores::StoreTarget;
