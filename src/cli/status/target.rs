//! Finds the daemon to ask: by its address, or by its configuration.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use jetsink_admin::Pipeline;
use jetsink_base::value::address;

use super::client::{Client, Wanted};
use crate::{ConfigFile, EXIT_CONFIG, directory, fail};

/// The daemon to ask.
#[derive(Debug, Args)]
pub(crate) struct Target {
    /// The daemon's admin listener, such as localhost:9464, instead of the configuration
    #[arg(value_name = "HOST:PORT", value_parser = parse_address, conflicts_with = "address")]
    listener: Option<String>,
    /// The daemon's configuration file or directory of pipelines, from which admin.listen is read
    /// [default: jetsink.toml]
    #[arg(short = 'c', long = "config", value_name = "FILE|DIRECTORY")]
    config: Option<PathBuf>,
    /// The same as the argument HOST:PORT
    #[arg(long, value_name = "HOST:PORT", value_parser = parse_address)]
    address: Option<String>,
}

impl Target {
    /// A client for this daemon. Reports a configuration that does not say where it listens.
    pub(super) fn client(&self) -> Result<Client, ExitCode> {
        if let Some(address) = self.listener.as_ref().or(self.address.as_ref()) {
            return Ok(Client::new(address.clone(), None));
        }
        let file = ConfigFile::or_default(self.config.as_deref());
        if file.is_directory() {
            let directory = directory::load(&file.config)?;
            if directory.valid().next().is_none() {
                return Err(fail(
                    EXIT_CONFIG,
                    &directory::problems(&directory).join("\n"),
                ));
            }
            return client_of(directory.process.admin.listen, None);
        }
        let settings = file.load()?.settings;
        let pipeline = Pipeline {
            destination: settings.sink_facts().destination,
            has_ledger: settings.sink_facts().has_ledger(),
            stream: settings.consumer.stream,
            durable: settings.consumer.durable,
        };
        let name = file.config.file_stem().unwrap_or_default();
        let name = name.to_string_lossy().into_owned();
        client_of(settings.admin.listen, Some(Wanted { name, pipeline }))
    }
}

fn client_of(listen: Option<SocketAddr>, wanted: Option<Wanted>) -> Result<Client, ExitCode> {
    let listen = listen.ok_or_else(|| {
        let text = "admin.listen is not set, so the daemon has no status listener; set it to \
                    127.0.0.1:9464, for instance";
        fail(EXIT_CONFIG, text)
    })?;
    Ok(Client::new(reachable(listen).to_string(), wanted))
}

/// A listener on every interface is reached through loopback.
fn reachable(mut address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() {
        address.set_ip(match address.ip() {
            IpAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
            IpAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
        });
    }
    address
}

/// Reads `HOST:PORT`, also as it is copied from a browser.
fn parse_address(text: &str) -> Result<String, &'static str> {
    let text = text.strip_prefix("http://").unwrap_or(text);
    let text = text.strip_suffix('/').unwrap_or(text);
    if let Some(address) = address::parse(text) {
        return Ok(reachable(address).to_string());
    }
    text.rsplit_once(':')
        .filter(|(host, port)| address::is_host_name(host) && port.parse::<u16>().is_ok())
        .map(|_| text.to_owned())
        .ok_or("write a host and a port, such as 127.0.0.1:9464; a configuration needs -c")
}
