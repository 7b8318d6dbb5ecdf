//! Adds up the connections that sinks will open, for each limit of their databases.

use std::collections::BTreeMap;

use jetsink_base::text::counted;
use jetsink_base::value::Url;
use jetsink_config::Settings;
use jetsink_diagnostics::{Code, Finding, KnownCause};
use jetsink_sinks_contract::sql::connection_limits::{
    ConnectionLimit, ServerLimits, SinkConnections,
};

use super::PipelineState;

/// The connections that are still to be opened with one URL.
pub(super) struct DatabaseDemand {
    /// The pipeline under whose name findings appear.
    pipeline: String,
    url: Url,
    connections: SinkConnections,
}

impl DatabaseDemand {
    /// `None` if the sink has no database with such limits.
    pub(super) fn of(name: &str, settings: &Settings, state: PipelineState) -> Option<Self> {
        let mut connections = settings.sink.abilities().sql?.connections();
        if !state.needs_connections() {
            connections.count = 0;
        }
        Some(Self {
            pipeline: name.to_owned(),
            url: connections.server.url()?,
            connections,
        })
    }

    /// Takes the URL and the password of `other`, if that names the same database.
    pub(super) fn borrow_credentials(&mut self, other: &Self) {
        // A URL is displayed without its credentials.
        if self.url.to_string() == other.url.to_string() {
            self.url.clone_from(&other.url);
            self.connections
                .server
                .clone_from(&other.connections.server);
        }
    }
}

/// A finding for each limit, with the name of the first pipeline that the limit applies to.
pub(super) async fn assess(demands: Vec<DatabaseDemand>) -> Vec<(String, Finding)> {
    let demands = sum_by_url(demands);
    let mut findings = Vec::new();
    // Several users and databases share the limit of their server.
    let mut totals = BTreeMap::new();
    for demand in &demands {
        let count = demand.connections.count;
        let finding = match demand.connections.server.limits().await {
            Ok(ServerLimits::Direct(limits)) => {
                for limit in limits {
                    let key = (limit.server_id.clone(), limit.name.clone());
                    let (.., needed) = totals.entry(key).or_insert((demand, limit, 0));
                    *needed += count;
                }
                continue;
            }
            Ok(ServerLimits::Pooled) => {
                let seen = format!(
                    "{} is a pooler, whose limits jetsink cannot read; the directory needs {}",
                    demand.url,
                    counted(count, "more connection")
                );
                Finding::info(Code::ConnectionLimit, seen)
            }
            Err(failure) if failure.is_connection_limit() => warning(failure.detail()),
            Err(failure) => {
                let seen = format!(
                    "the limits on connections were not read: {}",
                    failure.detail()
                );
                Finding::info(Code::NotSeen, seen)
            }
        };
        findings.push((demand.pipeline.clone(), finding));
    }
    for (first, limit, needed) in totals.into_values() {
        findings.push((first.pipeline.clone(), compare(&first.url, &limit, needed)));
    }
    findings
}

fn sum_by_url(demands: Vec<DatabaseDemand>) -> Vec<DatabaseDemand> {
    let mut sums: Vec<DatabaseDemand> = Vec::new();
    for demand in demands {
        match sums.iter_mut().find(|sum| sum.url == demand.url) {
            Some(sum) => sum.connections.count += demand.connections.count,
            None => sums.push(demand),
        }
    }
    sums
}

fn compare(url: &Url, limit: &ConnectionLimit, needed: usize) -> Finding {
    let ConnectionLimit {
        name,
        allowed,
        used,
        ..
    } = limit;
    let seen = format!(
        "{url} allows {} ({name}) and has {used}; the directory needs {needed} more",
        counted(allowed, "connection")
    );
    if used + needed < *allowed {
        Finding::info(Code::ConnectionLimit, seen)
    } else {
        warning(&format!("{seen}, so none would stay free"))
    }
}

fn warning(seen: &str) -> Finding {
    Finding::warning(
        Code::ConnectionLimit,
        seen,
        KnownCause::DatabaseConnectionLimit
            .clause()
            .unwrap_or_default(),
    )
}

#[cfg(test)]
mod tests {
    use jetsink_diagnostics::Level;

    use super::*;

    #[test]
    fn a_limit_is_a_warning_only_if_no_connection_stays_free() {
        let limit = ConnectionLimit {
            server_id: String::new(),
            name: "max_connections".into(),
            allowed: 10,
            used: 3,
        };
        let url = Url::from("postgres://me:CANARY@db/shop".to_owned());
        for (needed, level) in [(6, Level::Info), (7, Level::Warning), (8, Level::Warning)] {
            let finding = compare(&url, &limit, needed);
            assert_eq!(finding.level, level);
            assert!(!finding.text().contains("CANARY"));
        }
    }
}
