//! Reads the admin listener of the daemon.

use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::DEADLINE;

/// The response of `/readyz`.
#[derive(Clone, Debug)]
pub struct Readiness {
    pub ready: bool,
    /// The reasons, when it is not.
    pub body: String,
}

/// One reading of `/metrics`.
#[derive(Clone, Debug, Default)]
pub struct Metrics {
    lines: Vec<(String, f64)>,
}

impl Metrics {
    fn parse(text: &str) -> Self {
        let lines = text
            .lines()
            .filter(|line| !line.starts_with('#'))
            .filter_map(|line| {
                let (series, value) = line.rsplit_once(' ')?;
                Some((series.to_owned(), value.parse().ok()?))
            });
        Self {
            lines: lines.collect(),
        }
    }

    /// The sum over all series of a metric that carry every one of these labels, such as `reason="sink_refused"`.
    pub fn sum(&self, name: &str, labels: &[&str]) -> f64 {
        let fits = |series: &str| {
            let (own, rest) = series.split_once('{').unwrap_or((series, ""));
            own == name && labels.iter().all(|label| rest.contains(label))
        };
        self.lines
            .iter()
            .filter(|(series, _)| fits(series))
            .map(|(_, value)| value)
            .sum()
    }
}

/// Sends a GET request. Returns the status and the body.
async fn get(port: u16, path: &str) -> Result<(u16, String), String> {
    request(port, &format!("GET {path}"), "", DEADLINE).await
}

/// Sends a request to a server on this machine. Returns the status and the body.
pub async fn request(
    port: u16,
    method_and_path: &str,
    body: &str,
    deadline: Duration,
) -> Result<(u16, String), String> {
    let path = method_and_path;
    let request = async {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).await?;
        let length = body.len();
        let head = format!(
            "{path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n"
        );
        stream.write_all((head + body).as_bytes()).await?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await?;
        Ok::<_, std::io::Error>(answer)
    };
    let answer = timeout(deadline, request)
        .await
        .map_err(|_| format!("{path}: no answer in {deadline:?}"))?;
    let answer = answer.map_err(|error| format!("{path}: {error}"))?;
    let (head, body) = answer
        .split_once("\r\n\r\n")
        .ok_or_else(|| format!("{path}: {answer:?}"))?;
    let status = head
        .split(' ')
        .nth(1)
        .and_then(|status| status.parse().ok());
    Ok((status.ok_or_else(|| head.to_owned())?, body.to_owned()))
}

/// Asks `/readyz`, with the warnings.
pub(super) async fn readiness(port: u16) -> Result<Readiness, String> {
    let (status, body) = get(port, "/readyz?verbose").await?;
    Ok(Readiness {
        ready: status == 200,
        body,
    })
}

/// Asks `/livez`.
pub(super) async fn alive(port: u16) -> Result<bool, String> {
    Ok(get(port, "/livez").await?.0 == 200)
}

/// Asks `/metrics`.
pub(super) async fn metrics(port: u16) -> Result<Metrics, String> {
    metrics_text(port).await.map(|text| Metrics::parse(&text))
}

/// Asks `/metrics`. Returns the text.
pub(super) async fn metrics_text(port: u16) -> Result<String, String> {
    let (status, body) = get(port, "/metrics").await?;
    if status == 200 {
        Ok(body)
    } else {
        Err(format!("/metrics answered {status}"))
    }
}
