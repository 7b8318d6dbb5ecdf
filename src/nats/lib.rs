//! Everything that talks to a NATS server. No other crate uses async-nats.
//!
//! Start at [`bind`], which verifies a durable; only a [`ConsumerPlan`] changes one. The source
//! (`pulls`) and the acker (`ack`) work on the binding that it returns. After every reconnect the
//! guard in `durable` makes them wait until jetsink has verified the durable again.
//!
//! | directory | what it does |
//! |---|---|
//! | `client` | connection, authentication, requests |
//! | `durable` | binds, verifies and changes the durable |
//! | `pulls` | pulls messages |
//! | `partitions` | the durables of partitions, and whether other daemons use them |
//! | `isolation` | works around a fault of the client: some messages end its connection |
//! | `advisories` | dead-letters messages that exceeded `max_deliver` |
//! | `dead_letters` | verifies the dead-letter stream, and publishes to it |
//! | `streams` | reads, creates and locks streams without a durable |
//! | `probe` | fetches the state and tests the permissions that [`preflight`](jetsink_jetstream::preflight) assesses |

mod ack;
mod advisories;
mod client;
mod dead_letters;
mod durable;
mod error;
mod isolation;
mod partitions;
mod probe;
mod publish;
mod pulls;
mod reply;
mod settings;
mod stream_age;
mod stream_history;
mod streams;

pub use ack::NatsAcker;
pub use advisories::names::{advisory_durable, advisory_stream, advisory_subjects};
pub use advisories::reader::{AdvisoryMemory, AdvisoryReader};
pub use advisories::setup::{advisory_durable_configuration, create_advisory_durable};
pub use advisories::watcher::Watched;
pub use client::connect::{Connection, LastTrouble, Observer};
pub use client::context::selected_context;
pub use client::context::{apply_context, apply_urls};
pub use client::requests::{Answer, Refused, Requests, SendError, Stored, Ticket};
pub use client::shared_polls::{PollGroups, SharedPolls};
pub use dead_letters::awaited::{AwaitedPublisher, StreamCreator};
pub use dead_letters::encryption::LetterEncryption;
pub use dead_letters::publish::{NatsPublisher, NoDeadLetters};
pub use dead_letters::stream::find_capturing_stream;
pub use durable::bind::{BindPlan, BoundConsumer, bind};
pub use durable::copies::original_for;
pub use durable::fields::in_words;
pub use durable::fields::named_fields;
pub use durable::filter_hash::filter_entry;
pub use durable::metadata::{ConsumerNotes, MetadataError};
pub use durable::plan::{ConsumerPlan, Verdict};
pub use durable::reconcile::Outcome;
pub use durable::reconcile::{Applied, Reconciler};
pub use durable::rewind::{Spare, Successor};
pub use durable::sole_client::has_client;
pub use durable::stop_notes::DurableStopNotes;
pub use error::{ApiError, NatsError};
pub use isolation::quarantine::Quarantine;
pub use isolation::source::IsolatingSource;
pub use partitions::occupancy::{Occupancy, OccupancyReader};
pub use partitions::own_pulls::OwnPulls;
pub use probe::facts::FactsReader;
pub use probe::permissions::try_permissions;
pub use publish::{Confirmed, PublishTarget, WrongStream};
pub use pulls::open_pulls::{End, GRACE, OpenPulls, PullLimits};
pub use pulls::pull::PullSettings;
pub use settings::ConsumerStorage;
pub use settings::{
    AckPolicy, BindMode, ConsumerSettings, DeliverPolicy, HeadersOnly, OnGone, PublisherSettings,
};
pub use streams::follow::StreamFollower;
pub use streams::likely::{likely_streams, unknown_stream};
pub use streams::lock::{LOCK_LIFETIME, LockConsumer, LockOwner};
pub use streams::pages::{Page, StreamPages, StreamState};
pub use streams::read_ahead::ReadAhead;
pub use streams::replay::replayed;
pub use streams::scan::{Batch, Removed, Scan, StreamScanner};
pub use streams::search::{SearchOrder, StreamSearch};
pub use streams::setup::{create_stream, stream_configuration};
pub use streams::setup::{stream_names, stream_subjects, update_stream};
pub use streams::stored::found;
pub use streams::stored::{StreamMessage, StreamReader};
