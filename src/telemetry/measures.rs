//! The kinds of metrics, on top of the prometheus crate.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::marker::PhantomData;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus::core::Collector;
use prometheus::{
    CounterVec, Error, GaugeVec, Histogram, HistogramOpts, IntCounter, IntCounterVec, IntGauge,
    IntGaugeVec, Opts, Registry,
};

/// A closed set of label values.
pub trait Label: Copy + Debug + 'static {
    /// The names of the labels.
    const NAMES: &'static [&'static str];

    /// The members whose series exist from the start.
    fn all() -> Vec<Self>;

    /// The values, one for each name.
    fn values(self) -> Vec<&'static str>;
}

/// Counts up. Counting is one atomic operation.
#[derive(Clone, Debug)]
pub struct Counter(IntCounter);

impl Counter {
    pub(super) fn register(registry: &Registry, name: &str, help: &str) -> Result<Self, Error> {
        Ok(Self(registered(registry, IntCounter::new(name, help)?)?))
    }

    /// One more.
    pub fn increment(&self) {
        self.0.inc();
    }

    /// `count` more. A negative number counts as a huge one.
    pub fn add<N: TryInto<u64>>(&self, count: N) {
        self.0.inc_by(count.try_into().unwrap_or(u64::MAX));
    }

    /// The count since the start.
    #[must_use]
    pub fn value(&self) -> u64 {
        self.0.get()
    }
}

/// Shows the present value.
#[derive(Clone, Debug)]
pub struct Gauge(IntGauge);

impl Gauge {
    pub(super) fn register(registry: &Registry, name: &str, help: &str) -> Result<Self, Error> {
        Ok(Self(registered(registry, IntGauge::new(name, help)?)?))
    }

    /// Sets the value. A value that is too large becomes the highest one.
    pub fn set<N: TryInto<i64>>(&self, value: N) {
        self.0.set(value.try_into().unwrap_or(i64::MAX));
    }

    /// The present value.
    #[must_use]
    pub fn value(&self) -> i64 {
        self.0.get()
    }
}

/// Counts up, with one count for each label.
#[derive(Debug)]
pub struct CounterBy<L> {
    counters: IntCounterVec,
    /// The label values with a count above zero. Most series stay at zero, and reading all of them
    /// would be the main cost of an idle pipeline.
    used: Mutex<BTreeSet<Vec<&'static str>>>,
    label: PhantomData<L>,
}

impl<L: Label> CounterBy<L> {
    pub(super) fn register(registry: &Registry, name: &str, help: &str) -> Result<Self, Error> {
        let counters = registered(
            registry,
            IntCounterVec::new(Opts::new(name, help), L::NAMES)?,
        )?;
        for label in L::all() {
            counters.with_label_values(&label.values());
        }
        Ok(Self {
            counters,
            used: Mutex::default(),
            label: PhantomData,
        })
    }

    /// One more with this label.
    pub fn increment(&self, label: L) {
        let values = label.values();
        self.counters.with_label_values(&values).inc();
        self.used.lock().insert(values);
    }

    /// The counts above zero by the value of one label, whatever the others are.
    pub fn counts_by(&self, name: &str) -> BTreeMap<String, u64> {
        let mut counts = BTreeMap::new();
        let position = L::NAMES.iter().position(|known| *known == name);
        for values in self.used.lock().iter() {
            if let Some(value) = position.and_then(|position| values.get(position)) {
                *counts.entry((*value).to_owned()).or_default() +=
                    self.counters.with_label_values(values).get();
            }
        }
        counts
    }
}

/// Adds up seconds, for each label.
#[derive(Debug)]
pub struct SecondsBy<L>(CounterVec, PhantomData<L>);

impl<L: Label> SecondsBy<L> {
    pub(super) fn register(registry: &Registry, name: &str, help: &str) -> Result<Self, Error> {
        let counters = registered(registry, CounterVec::new(Opts::new(name, help), L::NAMES)?)?;
        for label in L::all() {
            counters.with_label_values(&label.values());
        }
        Ok(Self(counters, PhantomData))
    }

    /// Adds a duration to this label.
    pub fn add(&self, label: L, duration: Duration) {
        self.0
            .with_label_values(&label.values())
            .inc_by(duration.as_secs_f64());
    }
}

/// Shows the present value for each label.
#[derive(Debug)]
pub struct GaugeBy<L>(GaugeVec, PhantomData<L>);

impl<L: Label> GaugeBy<L> {
    pub(super) fn register(registry: &Registry, name: &str, help: &str) -> Result<Self, Error> {
        let gauges = registered(registry, GaugeVec::new(Opts::new(name, help), L::NAMES)?)?;
        for label in L::all() {
            gauges.with_label_values(&label.values());
        }
        Ok(Self(gauges, PhantomData))
    }

    /// Sets the value of this label.
    pub(crate) fn set(&self, label: L, value: impl Into<f64>) {
        self.0.with_label_values(&label.values()).set(value.into());
    }

    /// The present value of this label.
    #[must_use]
    pub fn value(&self, label: L) -> f64 {
        self.0.with_label_values(&label.values()).get()
    }

    /// Sets the value in hundredths.
    pub fn set_hundredths(&self, label: L, hundredths: u64) {
        self.set(
            label,
            f64::from(u32::try_from(hundredths).unwrap_or(u32::MAX)) / 100.0,
        );
    }
}

/// One series with the value 1, whose labels name the stream and the durable of a pipeline.
#[derive(Debug)]
pub struct PipelineInfo(IntGaugeVec);

impl PipelineInfo {
    /// The labels are empty at first, so that a query which joins on this series also finds a
    /// pipeline that could not be set up.
    pub(super) fn register(registry: &Registry, name: &str, help: &str) -> Result<Self, Error> {
        let gauges = IntGaugeVec::new(Opts::new(name, help), &["stream", "durable"])?;
        let info = Self(registered(registry, gauges)?);
        info.set("", "");
        Ok(info)
    }

    /// Replaces the series.
    pub fn set(&self, stream: &str, durable: &str) {
        self.0.reset();
        self.0.with_label_values(&[stream, durable]).set(1);
    }
}

/// How long something took, in seconds.
#[derive(Clone, Debug)]
pub struct DurationHistogram(Histogram);

impl DurationHistogram {
    /// The buckets go from a fast device to a write that is about to time out.
    pub(super) fn register(registry: &Registry, name: &str, help: &str) -> Result<Self, Error> {
        let buckets = [
            0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0,
            30.0, 60.0,
        ];
        histogram(registry, name, help, &buckets).map(Self)
    }

    /// Records one duration.
    pub fn observe(&self, duration: Duration) {
        self.0.observe(duration.as_secs_f64());
    }
}

/// The size of something, such as a batch.
#[derive(Clone, Debug)]
pub struct SizeHistogram(Histogram);

impl SizeHistogram {
    /// The buckets go up to the largest batch that can be configured.
    pub(super) fn register(registry: &Registry, name: &str, help: &str) -> Result<Self, Error> {
        let buckets = [
            1.0, 2.0, 5.0, 10.0, 20.0, 50.0, 100.0, 200.0, 500.0, 1000.0, 2000.0, 5000.0, 10_000.0,
        ];
        histogram(registry, name, help, &buckets).map(Self)
    }

    /// Records one size.
    pub fn observe(&self, size: usize) {
        self.0
            .observe(f64::from(u32::try_from(size).unwrap_or(u32::MAX)));
    }
}

fn histogram(
    registry: &Registry,
    name: &str,
    help: &str,
    buckets: &[f64],
) -> Result<Histogram, Error> {
    registered(
        registry,
        Histogram::with_opts(HistogramOpts::new(name, help).buckets(buckets.to_vec()))?,
    )
}

fn registered<C: Collector + Clone + 'static>(registry: &Registry, metric: C) -> Result<C, Error> {
    registry.register(Box::new(metric.clone()))?;
    Ok(metric)
}
