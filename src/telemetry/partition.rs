//! What a daemon does for one partition.

use serde::{Deserialize, Serialize};

/// The role of a daemon for one partition. The texts never change once released.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// The partition belongs to this daemon.
    Home,
    /// This daemon runs the partition while its home does not.
    Guest,
    /// This daemon only watches the partition's durable.
    Standby,
}

/// Who uses the durable of a partition. The server does not name its clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Holder {
    /// This daemon has the pin, or waits for messages.
    ThisDaemon,
    /// Another client does.
    AnotherDaemon,
    /// No client does.
    Nobody,
    /// The durable has not been read, or does not exist.
    Unknown,
}

/// The state of one partition in this daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Assignment {
    pub role: Role,
    /// The number of the partition's home daemon.
    pub home: u32,
    pub holder: Holder,
}

impl Role {
    pub const ALL: [Self; 3] = [Self::Home, Self::Guest, Self::Standby];

    /// The stable text.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Home => "home",
            Self::Guest => "guest",
            Self::Standby => "standby",
        }
    }
}
