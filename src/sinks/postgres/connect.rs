//! Opens a connection. As in libpq, each address of each host has `connect_timeout` for everything
//! up to the end of authentication. The client library alone would wait for ever for a server that
//! accepts the connection and stays silent.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::poll_fn;
use jetsink_base::error::chain;
use jetsink_base::tls::VerifyMode;
use jetsink_diagnostics::Detail;
use jetsink_sinks_contract::sql::failure::{SqlFailure, SqlFailureCause};
use jetsink_sinks_contract::url::UrlSettings as _;
use tokio::net::lookup_host;
use tokio::time::timeout;
use tokio_postgres::config::{Host, LoadBalanceHosts, SslNegotiation};
use tokio_postgres::{Client, Config};
use tokio_postgres_rustls::MakeRustlsConnect;
use tokio_util::task::AbortOnDropHandle;

use super::error::{cause_of_refusal, why_not_connected};
use super::server::{Endpoint, Server};
use super::ssl_mode::Variables;
use super::{PostgresSettings, password};

/// A client, and the task that serves its socket.
pub(super) type Connection = (Client, AbortOnDropHandle<()>);

/// Connects to the first host that takes writes, without looking at the table.
pub(super) async fn connect(settings: &PostgresSettings) -> Result<Connection, SqlFailure> {
    let url = settings
        .current_url()
        .map_err(|detail| SqlFailure::new(SqlFailureCause::MissingSecret, detail))?;
    let failure = |cause, detail: Detail| {
        SqlFailure::new(
            cause,
            detail.reworded(format!("cannot use {url}: {detail}")),
        )
    };
    let down = |detail: String| failure(SqlFailureCause::Unclassified, detail.into());
    let server = Server::parse(&url, &settings.tls, &Variables::of_process());
    let Server {
        mut config,
        mut endpoints,
        connect_timeout,
        tls,
        files,
        ..
    } = server.map_err(|invalid| down(invalid.what))?;
    if let Some(source) = settings.password.source() {
        let password = source
            .read()
            .map_err(|error| failure(SqlFailureCause::MissingSecret, chain(&error).into()))?;
        config.password(password.expose());
    }
    // A client for TLS does no harm to a connection without it.
    let mut tls = files
        .client("postgres", tls.unwrap_or(VerifyMode::Nothing))
        .map_err(down)?;
    if config.get_ssl_negotiation() == SslNegotiation::Direct {
        // The server accepts a direct handshake only with this protocol name.
        tls.alpn_protocols = vec![b"postgresql".to_vec()];
    }
    let tls = MakeRustlsConnect::new(tls);
    if config.get_load_balance_hosts() == LoadBalanceHosts::Random {
        endpoints.sort_by_cached_key(|_| getrandom::u32().unwrap_or_default());
    }
    let mut causes = Vec::new();
    let mut refusals = Vec::new();
    for endpoint in &endpoints {
        let address_configs = address_configs(&config, endpoint, connect_timeout)
            .await
            .unwrap_or_else(|cause| {
                causes.push(cause);
                Vec::new()
            });
        for attempt in address_configs {
            match timeout(connect_timeout, attempt.connect(tls.clone())).await {
                Ok(Ok((client, mut connection))) => {
                    // The library would log the notices of the server. Those of a trigger can
                    // contain a row.
                    let mut notices = poll_fn(move |context| connection.poll_message(context));
                    // The client reports that the connection has ended.
                    let connection =
                        tokio::spawn(
                            async move { while let Some(Ok(_)) = notices.next().await {} },
                        );
                    return Ok((client, AbortOnDropHandle::new(connection)));
                }
                Ok(Err(error)) => {
                    refusals.extend(cause_of_refusal(&error));
                    causes.push(why_not_connected(settings, &attempt, &error));
                }
                Err(_) => causes.push(
                    format!("no response within {connect_timeout:?} (connect_timeout)").into(),
                ),
            }
        }
    }
    causes.dedup();
    Err(failure(deciding_cause(refusals), Detail::join(&causes)))
}

/// The cause that stands for the refusals of all hosts. The login or the database is wrong only if
/// no server has reported an error that can pass.
fn deciding_cause(refusals: Vec<SqlFailureCause>) -> SqlFailureCause {
    let precedence = |cause: &SqlFailureCause| match cause {
        SqlFailureCause::ConnectionLimit => 3,
        SqlFailureCause::Privilege | SqlFailureCause::Unclassified => 2,
        SqlFailureCause::Login
        | SqlFailureCause::MissingDatabase
        | SqlFailureCause::TableShape(_) => 1,
        SqlFailureCause::MissingSecret => 0,
    };
    let deciding = refusals.into_iter().max_by_key(precedence);
    deciding.unwrap_or(SqlFailureCause::Unclassified)
}

/// A configuration for each address of the endpoint.
async fn address_configs(
    common: &Config,
    endpoint: &Endpoint,
    limit: Duration,
) -> Result<Vec<Config>, Detail> {
    let mut config = common.clone();
    config.port(endpoint.port);
    if config.get_password().is_none_or(<[u8]>::is_empty)
        && let Some(password) = password::of_environment(common, endpoint)
    {
        config.password(password.as_bytes());
    }
    match &endpoint.host {
        Host::Tcp(name) => config.host(name),
        Host::Unix(directory) => config.host_path(directory),
    };
    let addresses = match (endpoint.address, &endpoint.host) {
        (Some(address), _) => vec![address],
        (None, Host::Unix(_)) => return Ok(vec![config]),
        (None, Host::Tcp(name)) => {
            let resolved = timeout(limit, lookup_host((name.as_str(), endpoint.port))).await;
            let resolved =
                resolved.map_err(|_| format!("the host name was not resolved within {limit:?}"))?;
            resolved
                .map_err(Detail::foreign)?
                .map(|address| address.ip())
                .collect()
        }
    };
    Ok(addresses
        .into_iter()
        .map(|address| config.clone().hostaddr(address).clone())
        .collect())
}

#[cfg(test)]
mod tests {
    use jetsink_sinks_contract::sql::failure::SqlFailureCause::{
        ConnectionLimit, Login, MissingSecret, Unclassified,
    };

    use super::*;

    #[test]
    fn a_login_is_wrong_only_if_no_host_has_an_error_that_can_pass() {
        assert!(matches!(deciding_cause(Vec::new()), Unclassified));
        assert!(matches!(deciding_cause(vec![Login, MissingSecret]), Login));
        assert!(matches!(
            deciding_cause(vec![Unclassified, Login]),
            Unclassified
        ));
        assert!(matches!(
            deciding_cause(vec![ConnectionLimit, Unclassified, Login]),
            ConnectionLimit
        ));
    }
}
