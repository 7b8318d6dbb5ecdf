//! The pipeline that flags describe, and its checks. `cli/flags` parses those flags.
//!
//! | file | what it does |
//! |---|---|
//! | `draft`, `server` | the pipeline and the connection that the flags stand for |
//! | `document/` | their configuration, which can be checked or saved |
//! | `route` | the derived name of the durable |
//! | `document_key` | `--key` for a search index |
//! | `plain_login` | refuses a password for an address that has no TLS and does not say so |
//! | `error` | why flags describe no pipeline |
//! | `survey` | asks the server what the flags cannot say |
//! | `default_table` | `--column` for an existing default table |
//! | `given` | honours or refuses each flag beside a saved file |
//! | `saved_file`, `saved_statements` | compare the flags with the file that an earlier command has saved |

pub mod default_table;
pub mod document;
pub mod document_key;
pub mod draft;
pub(crate) mod error;
pub mod given;
pub mod plain_login;
pub mod route;
pub(crate) mod saved_file;
pub(crate) mod saved_statements;
pub mod server;
pub(crate) mod survey;

pub use self::document::Document;
pub use self::draft::Draft;
pub use self::error::DraftError;
pub use self::saved_file::SavedFile;
pub use self::server::{Choice, PASSWORD_VARIABLE, Secrets, TOKEN_VARIABLE, variables_name_server};
pub use self::survey::{Survey, SurveyError};
