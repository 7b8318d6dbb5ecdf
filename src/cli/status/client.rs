//! Asks a daemon's admin listener for `/status`.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs as _};
use std::time::Duration;

use jetsink_admin::{FolderStatus, PartitionedStatus, Pipeline, Status};
use serde::{Deserialize, Serialize};

/// The daemon responds at once, or it hangs.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Enough for some thousand pipelines.
const MAX_RESPONSE_BYTES: u64 = 64 << 20;

/// The response of `/status`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Report {
    One(Box<Status>),
    Directory(FolderStatus),
    Partitions(PartitionedStatus),
}

/// Why there is no status.
#[derive(Debug, thiserror::Error)]
pub(super) enum ClientError {
    #[error(
        "no daemon responds at {address}: {cause}; if it does not run, its log says why, such as journalctl -u jetsink@NAME"
    )]
    Unreachable { address: String, cause: io::Error },
    #[error("another program responds at {address}, or another version of jetsink")]
    NotJetsink { address: String },
    #[error(
        "the daemon at {address} runs {found}, not this configuration; give each daemon an admin.listen of its own"
    )]
    OtherPipeline { address: String, found: String },
    #[error("the daemon has no pipeline {name}; it has {}", .known.join(", "))]
    NoSuchPipeline { name: String, known: Vec<String> },
}

/// Where a daemon listens, and which of its pipelines is meant.
#[derive(Debug)]
pub(super) struct Client {
    address: String,
    /// `None`: whatever the daemon runs.
    wanted: Option<Wanted>,
}

/// The pipeline of one configuration file.
#[derive(Debug)]
pub(super) struct Wanted {
    /// The name that it has in a directory.
    pub(super) name: String,
    pub(super) pipeline: Pipeline,
}

impl Wanted {
    /// Whether this is the daemon's pipeline `name`. If the daemon has found its file not valid,
    /// only the name can tell.
    fn is(&self, name: &str, running: &Pipeline) -> bool {
        if running.is_configured() {
            running.stream == self.pipeline.stream && running.durable == self.pipeline.durable
        } else {
            name == self.name
        }
    }
}

impl Report {
    pub(super) fn is_ready(&self) -> bool {
        match self {
            Self::One(status) => status.ready,
            Self::Directory(directory) => directory.ready,
            Self::Partitions(all) => all.ready,
        }
    }

    /// Each pipeline with its name. That of a single file is named after its durable.
    pub(super) fn pipelines(&self) -> Vec<(&str, &Status)> {
        match self {
            Self::One(status) => vec![(status.pipeline.durable.as_str(), &**status)],
            Self::Directory(directory) => directory
                .pipelines
                .iter()
                .map(|(name, status)| (name.as_str(), status))
                .collect(),
            Self::Partitions(all) => all.in_order(),
        }
    }

    /// The report of the pipeline with this name.
    pub(super) fn only(&self, name: &str) -> Result<Self, ClientError> {
        let pipelines = self.pipelines();
        let found = pipelines.iter().find(|(known, _)| *known == name);
        found
            .map(|(_, status)| Self::One(Box::new(Status::clone(status))))
            .ok_or_else(|| ClientError::NoSuchPipeline {
                name: name.to_owned(),
                known: pipelines.iter().map(|(name, _)| (*name).into()).collect(),
            })
    }
}

impl Client {
    pub(super) const fn new(address: String, wanted: Option<Wanted>) -> Self {
        Self { address, wanted }
    }

    pub(super) fn address(&self) -> &str {
        &self.address
    }

    /// Asks the daemon. Blocks until it responds, or for the timeout.
    pub(super) fn report(&self) -> Result<Report, ClientError> {
        let address = || self.address.clone();
        let response = self.get().map_err(|cause| ClientError::Unreachable {
            address: address(),
            cause,
        })?;
        let report: Report = response
            .split_once("\r\n\r\n")
            .and_then(|(_, body)| serde_json::from_str(body).ok())
            .ok_or_else(|| ClientError::NotJetsink { address: address() })?;
        let Some(wanted) = &self.wanted else {
            return Ok(report);
        };
        if let Report::Partitions(all) = &report
            && wanted.is("", &all.fleet.pipeline)
        {
            return Ok(report);
        }
        let pipelines = report.pipelines();
        let found = pipelines
            .iter()
            .find(|(name, status)| wanted.is(name, &status.pipeline));
        if let Some((name, _)) = found {
            return report.only(name);
        }
        let others = pipelines
            .iter()
            .filter(|(_, status)| status.pipeline.is_configured());
        let others = others.map(|(_, Status { pipeline, .. })| {
            format!("durable {} of stream {}", pipeline.durable, pipeline.stream)
        });
        Err(ClientError::OtherPipeline {
            address: address(),
            found: others.collect::<Vec<_>>().join(", "),
        })
    }

    /// Says so if the daemon writes elsewhere than the configuration. That is no error, since the
    /// destination can depend on the daemon's environment.
    pub(super) fn destination_warning(&self, report: &Report) -> Option<String> {
        let wanted = &self.wanted.as_ref()?.pipeline.destination;
        let running = match report {
            Report::Partitions(all) => &all.fleet.pipeline,
            Report::One(_) | Report::Directory(_) => &report.pipelines().first()?.1.pipeline,
        };
        let found = &running.destination;
        (running.is_configured() && wanted != found).then(|| {
            format!(
                "the daemon at {} writes {found}, but this configuration writes {wanted}; is it another pipeline?",
                self.address
            )
        })
    }

    fn get(&self) -> io::Result<String> {
        let (mut stream, address) = self.connect()?;
        stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
        // With HTTP 1.0 the body ends with the connection. The listener accepts every IP address as
        // `Host`, and only some names.
        stream.write_all(format!("GET /status HTTP/1.0\r\nHost: {address}\r\n\r\n").as_bytes())?;
        let mut response = Vec::new();
        match stream.take(MAX_RESPONSE_BYTES).read_to_end(&mut response) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                Err(io::ErrorKind::TimedOut.into())
            }
            read => read.map(|_| String::from_utf8_lossy(&response).into_owned()),
        }
    }

    /// Connects to the first address of the host that accepts.
    fn connect(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let mut failure = io::Error::other("the host has no address");
        for address in self.address.to_socket_addrs()? {
            match TcpStream::connect_timeout(&address, REQUEST_TIMEOUT) {
                Ok(stream) => return Ok((stream, address)),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }
}
