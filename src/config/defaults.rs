//! Fits defaults to the values that the user has written: a default that would contradict such a
//! value *gives way*. `validate` refuses the contradictions that remain.

use std::time::Duration;

use jetsink_base::value::{ByteSize, ConfigDuration, Defaulted};
use jetsink_delivery::{BacklogStrategy, Order};
use jetsink_nats::{AckPolicy, ConsumerSettings};
use jetsink_runner::{DeliverySettings, TemporaryFailureAction};
use jetsink_sinks_contract::DeliveryNeeds;
use jetsink_stages::SizeLimits;
use serde::Serialize;
use serde_json::{Value, json};

use super::settings::Sections;
use super::written::Places;

/// The ack wait that the server uses if the durable sets none.
const SERVERS_ACK_WAIT: Duration = Duration::from_secs(30);
/// The least value of a timeout.
const MIN_TIMEOUT: Duration = Duration::from_secs(1);
/// The time for writes after the last pull of a graceful stop, as the defaults leave it.
const STOP_AFTER_PULLS: Duration = Duration::from_secs(20);
/// The priority group of partitions.
const PRIORITY_GROUP: &str = "jetsink";
/// Their `priority_timeout`. The server's default would add two minutes to each fail-over.
const PRIORITY_TIMEOUT: Duration = Duration::from_secs(15);

/// A default that has given way.
pub(super) struct Fitted {
    pub(super) key: &'static str,
    /// The key that it was fitted to.
    pub(super) to: &'static str,
    /// Its new value, as the file would have it.
    pub(super) value: Value,
}

/// Changes the defaults that contradict written values, and returns them.
pub(super) fn give_way(
    sections: &mut Sections,
    places: &Places,
    warnings: &mut Vec<String>,
) -> Vec<Fitted> {
    let mut fitting = Fitting {
        places,
        fitted: Vec::new(),
    };
    fitting.pinning(&mut sections.consumer);
    fitting.batch_size(sections);
    fitting.shutdown(sections);
    fitting.write_timeout(sections);
    fitting.retry(&mut sections.delivery);
    fitting.order(&mut sections.delivery, warnings);
    fitting.sizes(&mut sections.size_policy);
    fitting.switches(sections);
    fitting.fitted
}

/// The defaults that can give way later, when the limits of the server and the durable are known.
pub(super) fn defaulted(sections: &Sections, places: &Places, sink: &DeliveryNeeds) -> Defaulted {
    let delivery = &sections.delivery;
    let defaults = of_sink(sink, backlog_strategy(sections, sink));
    let defaults: DeliverySettings = serde_json::from_value(defaults).unwrap_or_default();
    let is_unset = |key: &str| !places.contains_key(key);
    let has_default_size =
        is_unset("delivery.batch_size") || delivery.batch_size == defaults.batch_size;
    Defaulted {
        mode: is_unset("consumer.mode"),
        max_ack_pending: is_unset("consumer.max_ack_pending"),
        expires: is_unset("consumer.expires")
            || sections.consumer.expires == ConsumerSettings::default().expires,
        // The size still gives way, but with the warning that a written size gets.
        batch_size: has_default_size && !sink.needs_large_batches,
        batch_bytes: delivery.batch_bytes == defaults.batch_bytes,
        linger: delivery.linger == defaults.linger,
        max_in_flight_batches: delivery.max_in_flight_batches == defaults.max_in_flight_batches,
        watch_interval: delivery.watch_interval == defaults.watch_interval,
    }
}

/// The defaults of `[delivery]` that the sink declares. Where batches grow, the default of their
/// size is the ceiling.
pub(super) fn of_sink(sink: &DeliveryNeeds, strategy: BacklogStrategy) -> Value {
    let mut batches = sink.batches;
    batches.batch_size = strategy.default_ceiling().or(batches.batch_size);
    let mut defaults = json!(batches);
    if let Some(defaults) = defaults.as_object_mut() {
        defaults.retain(|_, value| !value.is_null());
    }
    defaults
}

/// The sink's strategy for a backlog, unless the value of a setting rules it out.
pub(super) fn backlog_strategy(sections: &Sections, sink: &DeliveryNeeds) -> BacklogStrategy {
    let (consumer, delivery) = (&sections.consumer, &sections.delivery);
    // These durables get a `max_ack_pending` that has no room beyond the ordinary batches.
    let has_tight_durable = consumer.priority_group.is_some()
        || consumer.partitions.count.is_some()
        || consumer.ack_policy == AckPolicy::All
        || delivery.strict;
    let suits_delivery = match sink.backlog_strategy {
        BacklogStrategy::Ordinary => false,
        // The lanes of subjects have fixed shares of the memory, and a rate limit counts batches.
        BacklogStrategy::LargeBatches => {
            delivery.order != Order::Subject && delivery.rate_limit.is_none()
        }
        BacklogStrategy::Window => delivery.order == Order::Any,
    };
    // Without in-progress, the additional messages would outlast the ack wait if the sink turned slow.
    if suits_delivery && delivery.in_progress && !has_tight_durable {
        sink.backlog_strategy
    } else {
        BacklogStrategy::Ordinary
    }
}

/// Lets the batches grow from the sink's ordinary size, if `delivery.batch_size` is above that.
pub(super) fn allow_growth(sections: &mut Sections, sink: &DeliveryNeeds) {
    let strategy = backlog_strategy(sections, sink);
    let of_sink = sink
        .batches
        .batch_size
        .and_then(|size| size.try_into().ok());
    // Even a slow endpoint needs a message for each concurrent request.
    let ordinary = of_sink.max(sink.max_requests_in_flight);
    let delivery = &mut sections.delivery;
    let has_room = ordinary.is_some_and(|size| size < delivery.batch_size);
    if strategy != BacklogStrategy::Ordinary && has_room {
        delivery.backlog_strategy = strategy;
        delivery.grows_from = ordinary;
    }
}

/// The shortest ack wait of the durable, as far as the configuration tells.
pub(super) fn ack_wait(consumer: &ConsumerSettings) -> Duration {
    consumer
        .ack_wait
        .or_else(|| consumer.backoff.iter().min().copied())
        .unwrap_or(SERVERS_ACK_WAIT)
}

struct Fitting<'a> {
    places: &'a Places,
    fitted: Vec<Fitted>,
}

impl Fitting<'_> {
    /// If the user has not written `key`, records that it is fitted to the key `to` with `value`,
    /// and returns true. The caller then assigns the value.
    fn try_fit(&mut self, key: &'static str, to: &'static str, value: impl Serialize) -> bool {
        let is_default = !self.places.contains_key(key);
        if is_default {
            self.fitted.push(Fitted {
                key,
                to,
                value: json!(value),
            });
        }
        is_default
    }

    /// A section with rules is on.
    fn switches(&mut self, sections: &mut Sections) {
        let (signatures, policy, labels) = (
            &mut sections.message_authenticity,
            &mut sections.pre_sink_policy,
            &mut sections.security_labels,
        );
        let mut turns_on = |key, rules, count: usize| count > 0 && self.try_fit(key, rules, true);
        signatures.enabled |= turns_on(
            "message_authenticity.enabled",
            "message_authenticity.rules",
            signatures.rules.len(),
        );
        policy.enabled |= turns_on(
            "pre_sink_policy.enabled",
            "pre_sink_policy.rules",
            policy.rules.len(),
        );
        labels.enabled |= turns_on(
            "security_labels.enabled",
            "security_labels.rules",
            labels.settings.rules.len(),
        );
    }

    /// The durables of partitions are pinned.
    fn pinning(&mut self, consumer: &mut ConsumerSettings) {
        let partitions = "consumer.partitions.count";
        if consumer.partitions.count.is_none() {
            return;
        }
        if self.try_fit("consumer.priority_group", partitions, PRIORITY_GROUP) {
            consumer.priority_group = Some(PRIORITY_GROUP.into());
        }
        if self.try_fit(
            "consumer.priority_timeout",
            partitions,
            ConfigDuration(PRIORITY_TIMEOUT),
        ) {
            consumer.priority_timeout = Some(PRIORITY_TIMEOUT);
        }
    }

    fn batch_size(
        &mut self,
        Sections {
            delivery,
            consumer,
            size_policy,
            ..
        }: &mut Sections,
    ) {
        let (size, limit) = ("delivery.batch_size", "size_policy.max_batch_messages");
        if delivery.batch_size > size_policy.max_batch_messages {
            if self.try_fit(size, limit, size_policy.max_batch_messages) {
                delivery.batch_size = size_policy.max_batch_messages;
            } else if self.try_fit(limit, size, delivery.batch_size) {
                size_policy.max_batch_messages = delivery.batch_size;
            }
        }
        if let Some(pending) = consumer
            .max_ack_pending
            .and_then(|limit| usize::try_from(limit).ok())
            && (1..delivery.batch_size).contains(&pending)
            && !delivery.linger.is_zero()
            && self.try_fit(size, "consumer.max_ack_pending", pending)
        {
            delivery.batch_size = pending;
        }
    }

    fn shutdown(
        &mut self,
        Sections {
            delivery, consumer, ..
        }: &mut Sections,
    ) {
        if delivery.shutdown_timeout > consumer.expires {
            return;
        }
        let (shutdown, expires) = ("delivery.shutdown_timeout", "consumer.expires");
        let longer = consumer.expires.saturating_add(STOP_AFTER_PULLS);
        let shorter = (delivery.shutdown_timeout / 2).max(MIN_TIMEOUT);
        if self.try_fit(shutdown, expires, ConfigDuration(longer)) {
            delivery.shutdown_timeout = longer;
        } else if self.try_fit(expires, shutdown, ConfigDuration(shorter)) {
            consumer.expires = shorter;
        }
    }

    fn write_timeout(
        &mut self,
        Sections {
            delivery, consumer, ..
        }: &mut Sections,
    ) {
        let (write, cap) = ("delivery.write_timeout", "delivery.in_progress_cap");
        if !delivery.in_progress && delivery.write_timeout >= ack_wait(consumer) {
            let shorter = (ack_wait(consumer) / 2).max(MIN_TIMEOUT);
            if self.try_fit(write, "delivery.in_progress", ConfigDuration(shorter)) {
                delivery.write_timeout = shorter;
            }
        } else if delivery.in_progress && delivery.write_timeout > delivery.in_progress_cap {
            let shorter = delivery.in_progress_cap.max(MIN_TIMEOUT);
            if self.try_fit(cap, write, ConfigDuration(delivery.write_timeout)) {
                delivery.in_progress_cap = delivery.write_timeout;
            } else if self.try_fit(write, cap, ConfigDuration(shorter)) {
                delivery.write_timeout = shorter;
            }
        }
    }

    fn retry(&mut self, DeliverySettings { retry, .. }: &mut DeliverySettings) {
        if retry.initial <= retry.max {
            return;
        }
        let (initial, max) = ("delivery.retry.initial", "delivery.retry.max");
        if self.try_fit(max, initial, ConfigDuration(retry.initial)) {
            retry.max = retry.initial;
        } else if !retry.max.is_zero() && self.try_fit(initial, max, ConfigDuration(retry.max)) {
            retry.initial = retry.max;
        }
    }

    fn order(&mut self, delivery: &mut DeliverySettings, warnings: &mut Vec<String>) {
        let (order, action) = ("delivery.order", "delivery.temporary_failure_action");
        if delivery.strict {
            if delivery.order == Order::Any && self.try_fit(order, "delivery.strict", Order::Stream)
            {
                delivery.order = Order::Stream;
            }
        } else if delivery.temporary_failure_action != TemporaryFailureAction::HoldBatch
            && delivery.order != Order::Any
            && self.try_fit(order, action, Order::Any)
        {
            delivery.order = Order::Any;
            // Unlike the other defaults, this one is a guarantee.
            warnings.push(format!(
                "{action} gives failed messages back to the server, so the sink gets records in any order; write {order} = \
                 \"any\" to confirm that"
            ));
        }
    }

    /// The limit of a whole is at least that of its part. A raised one keeps the room that the defaults leave beside the part.
    fn sizes(&mut self, limits: &mut SizeLimits) {
        type Limit = (&'static str, fn(&mut SizeLimits) -> &mut usize);
        let headers: Limit = ("size_policy.max_headers_bytes", |all| {
            &mut all.max_headers_bytes
        });
        let pairs: [(Limit, Limit); 4] = [
            (
                headers,
                ("size_policy.max_header_name_bytes", |all| {
                    &mut all.max_header_name_bytes
                }),
            ),
            (
                headers,
                ("size_policy.max_header_value_bytes", |all| {
                    &mut all.max_header_value_bytes
                }),
            ),
            (
                ("size_policy.max_labels_bytes", |all| {
                    &mut all.max_labels_bytes
                }),
                ("size_policy.max_label_bytes", |all| {
                    &mut all.max_label_bytes
                }),
            ),
            (
                ("size_policy.max_normalized_record_bytes", |all| {
                    &mut all.max_normalized_record_bytes
                }),
                ("size_policy.max_payload_bytes", |all| {
                    &mut all.max_payload_bytes
                }),
            ),
        ];
        let defaults = &mut SizeLimits::default();
        for ((whole_key, whole), (part_key, part)) in pairs {
            let (whole_limit, part_limit) = (*whole(limits), *part(limits));
            if whole_limit >= part_limit {
                continue;
            }
            let raised = part_limit.saturating_add(*whole(defaults) - *part(defaults));
            if self.try_fit(whole_key, part_key, ByteSize::of(raised)) {
                *whole(limits) = raised;
            } else if self.try_fit(part_key, whole_key, ByteSize::of(whole_limit)) {
                *part(limits) = whole_limit;
            }
        }
    }
}
