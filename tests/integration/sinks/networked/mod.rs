//! What every sink on a network must survive. A test for a new sink implements [`Destination`] and calls [`run`].

mod clickhouse;
pub(super) mod elasticsearch;
mod http;
pub(super) mod kafka;
mod mqtt;
mod mysql;
mod nats;
mod postgres;
mod silent;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use jetsink_conformance::write_now;
use jetsink_delivery::{Guarantee, Sink};
use jetsink_disposition::Fault;
use jetsink_harness::{Proxy, ensure, eventually, eventually_promptly};
use jetsink_sinks_kit::conformance::messages;
use tokio::time::{Instant, timeout};

/// Messages of each part.
const COUNT: u64 = 200;

/// A server, a proxy in front of it, and a sink that writes to the server through the proxy.
pub(crate) trait Destination {
    fn sink(&self) -> &dyn Sink;
    fn proxy(&self) -> &Proxy;
    /// Stops the server with SIGKILL and starts it again. The server keeps what it has confirmed.
    async fn restart(&mut self);
    /// Changes whether the server accepts the authentication of the sink, and closes the connections that it would not accept.
    async fn accept_sign_in(&mut self, accepted: bool);
    /// Whether a probe shows that the server refuses the credentials.
    fn probe_authenticates(&self) -> bool {
        true
    }
    /// The stream sequences at the server. A record that is stored twice appears twice.
    async fn stored(&mut self) -> Vec<u64>;
}

/// What happens to the network or the server while the sink writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trouble {
    /// The connection is lost while the sink has nothing to do.
    CutBefore,
    /// The connection is lost in the middle of a write.
    CutWithin,
    /// The server stores the records, and the connection is lost before its responses arrive.
    AnswersLost,
    /// The server is killed and starts again.
    Restarted,
    /// The server refuses the authentication for a while.
    SignInRefused,
    /// Everything arrives late.
    Slow,
}

const ALL: [Trouble; 6] = [
    Trouble::CutBefore,
    Trouble::CutWithin,
    Trouble::AnswersLost,
    Trouble::Restarted,
    Trouble::SignInRefused,
    Trouble::Slow,
];

/// Runs all parts with one destination, each with new messages.
#[expect(clippy::future_not_send, reason = "each test has a thread of its own")]
pub(crate) async fn run(destination: &mut impl Destination) {
    for (trouble, part) in ALL.into_iter().zip(1..) {
        let sequences = part * 1000..part * 1000 + COUNT;
        let began = Instant::now();
        meet(destination, trouble, sequences.clone()).await;
        let mut counts = BTreeMap::new();
        for sequence in destination
            .stored()
            .await
            .into_iter()
            .filter(|sequence| sequences.contains(sequence))
        {
            *counts.entry(sequence).or_insert(0) += 1;
        }
        assert!(
            counts.keys().copied().eq(sequences),
            "{trouble:?}: {} of {COUNT} are stored",
            counts.len()
        );
        let doubles = counts.values().sum::<i32>() - i32::try_from(COUNT).unwrap();
        println!(
            "{trouble:?}: all stored, {doubles} twice, {:?}",
            began.elapsed()
        );
        let may_repeat = !matches!(trouble, Trouble::CutBefore | Trouble::Slow)
            && destination.sink().profile().guarantee == Guarantee::AtLeastOnce;
        assert!(
            doubles == 0 || may_repeat,
            "{trouble:?}: {doubles} are stored twice"
        );
    }
}

#[expect(clippy::future_not_send, reason = "each test has a thread of its own")]
async fn meet(destination: &mut impl Destination, trouble: Trouble, mut sequences: Range<u64>) {
    match trouble {
        Trouble::CutBefore => destination.proxy().cut(),
        Trouble::CutWithin => destination.proxy().cut_after(4000),
        Trouble::AnswersLost => {
            // A sink can need some answers before it stores anything. Each attempt has messages of its own.
            let mut answers = 0;
            let mut attempts = sequences.clone().step_by(5);
            eventually_promptly(
                "the server stores records whose answers are lost",
                async || {
                    let first = attempts.next().expect("an attempt takes two seconds");
                    let own = first + 1..first + 5;
                    destination.proxy().open();
                    write_all(destination.sink(), first..own.start).await;
                    destination.proxy().hold_answers_after(answers);
                    // jetsink gives up a write that waits for answers.
                    let unanswered = write_now(destination.sink(), messages(own.clone()));
                    if timeout(Duration::from_secs(2), unanswered).await.is_ok() {
                        answers = answers.saturating_sub(1);
                        return Err("there was an answer".into());
                    }
                    answers += 1;
                    let stored = destination.stored().await;
                    ensure(stored.iter().any(|one| own.contains(one)), "none is stored")
                },
            )
            .await;
            destination.proxy().cut();
        }
        Trouble::Restarted => {
            let half = sequences.start + COUNT / 2;
            write_all(destination.sink(), sequences.start..half).await;
            destination.restart().await;
            sequences.start = half;
        }
        Trouble::SignInRefused => {
            destination.accept_sign_in(false).await;
            eventually("the sink reports the sign-in", async || {
                let failed = write_now(destination.sink(), messages([sequences.start])).await;
                match failed.as_slice() {
                    [(_, Fault::SinkDown { .. })] => Ok(()),
                    other => Err(format!("{other:?}")),
                }
            })
            .await;
            if destination.probe_authenticates() {
                assert!(destination.sink().probe().await.is_err());
            }
            destination.accept_sign_in(true).await;
        }
        Trouble::Slow => destination.proxy().slow_down(Duration::from_millis(50)),
    }
    write_all(destination.sink(), sequences).await;
    destination.proxy().open();
}

/// Writes the messages until the sink has stored each of them, as jetsink does: it repeats what failed, and probes a sink that is
/// down.
async fn write_all(sink: &dyn Sink, sequences: Range<u64>) {
    let mut left: Vec<u64> = sequences.collect();
    eventually("every record is stored", async || {
        let failed = write_now(sink, messages(left.iter().copied())).await;
        let refused = failed
            .iter()
            .find(|(_, fault)| matches!(fault, Fault::Refused(_) | Fault::RefusedSomewhere(_)));
        assert!(
            refused.is_none(),
            "good messages would become dead letters: {refused:?}"
        );
        left = failed.iter().map(|(sequence, _)| *sequence).collect();
        failed.first().map_or(Ok(()), |(_, fault)| {
            Err(format!("{} left: {fault:?}", left.len()))
        })
    })
    .await;
}
