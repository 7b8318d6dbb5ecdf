//! One redrive in the model. It takes every decision from the real code.

use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_message::envelope::Identity;
use tokio::time::Instant;

use super::Violation;
use super::overlap::Overlap;
use super::rules::GuideRules;
use super::world::{DURABLE, ModelMessage, ModelWorld, SubjectLayout};
use crate::redrive::Safety;
use crate::redrive::destinations::keeps_current_values;
use crate::redrive::overwrites::conflict::Remedy;
use crate::redrive::overwrites::order::interleave;
use crate::redrive::overwrites::versions::{
    LetterFacts, MessageFacts, TargetVersions, TargetWrite, VersionRules, WritePath,
};
use crate::redrive::pacing::budget::CopyBudget;
use crate::redrive::pacing::demand::CopyDemand;

const STALL_SECONDS: u64 = 60;

#[derive(Clone, Copy)]
pub(super) struct RunPlan {
    pub(super) path: WritePath,
    pub(super) selected_percent: u64,
    pub(super) refused_percent: u64,
    /// How often a producer publishes between a decision and its write.
    pub(super) live_percent: u64,
}

impl RunPlan {
    pub(super) fn draw(world: &mut ModelWorld) -> Self {
        let path = world.pick(&[
            WritePath::Direct,
            WritePath::OrderedCopies,
            WritePath::UnorderedCopies,
        ]);
        Self {
            // The server decides about a copy into a bucket.
            path: if keeps_current_values(&world.config) {
                WritePath::Direct
            } else {
                path
            },
            selected_percent: world.pick(&[100, 100, 60]),
            refused_percent: world.pick(&[0, 0, 30]),
            live_percent: world.pick(&[0, 0, 20]),
        }
    }
}

pub(super) struct ModelRedrive<'a> {
    world: &'a mut ModelWorld,
    plan: RunPlan,
    rules: GuideRules,
    versions: TargetVersions,
    budget: CopyBudget,
    read_up_to: u64,
    began: Instant,
    has_advice: bool,
}

const fn identity(sequence: u64) -> Identity {
    Identity {
        sequence,
        stored_at: Timestamp(1),
    }
}

impl<'a> ModelRedrive<'a> {
    /// Returns whether the operator has a reason to redrive again, without accepting a risk.
    pub(super) fn run(world: &'a mut ModelWorld, plan: RunPlan, overlap: Option<Overlap>) -> bool {
        let (mut redrive, chosen) = Self::open(world, plan);
        let world = &*redrive.world;
        let all_fit = plan.live_percent == 0
            && world
                .first_beyond_limits(world.unread().chain(chosen.clone()))
                .is_none()
            && (world.config.max_age == 0 || world.consumers[0].speed > 0);
        let all_run = world.consumers.iter().all(|consumer| consumer.speed > 0);
        let mut overlap = overlap;
        let mut waiting = None;
        for message in chosen {
            if redrive.decide(message).is_none() {
                continue;
            }
            if plan.path != WritePath::Direct && !redrive.await_room(message) {
                if all_fit || all_run {
                    redrive.world.violations.insert(Violation::NeedlessStall);
                }
                redrive.has_advice = true;
                break;
            }
            let Some(write) = redrive.decide(message) else {
                continue;
            };
            let sent = redrive.rules.redriven.len();
            if let Some(overlap) = overlap.take_if(|overlap| overlap.after_letters == sent) {
                waiting = redrive.start_second(overlap);
                if !overlap.first_continues() {
                    redrive.has_advice = true;
                    if waiting.is_some() {
                        redrive.world.violations.insert(Violation::NeedlessStop);
                    }
                    break;
                }
            }
            redrive.send(message, write);
        }
        redrive.finish();
        let second_has_advice =
            waiting.is_some_and(|second| ModelRedrive::run(redrive.world, second, None));
        redrive.has_advice || second_has_advice
    }

    /// Runs the second redrive if this one's lock expires. Otherwise returns it, since it waits.
    fn start_second(&mut self, overlap: Overlap) -> Option<RunPlan> {
        if !overlap.second_takes_over() {
            self.world.events.insert("waited");
            return Some(overlap.second);
        }
        self.world.events.insert("took over");
        self.finish();
        ModelRedrive::run(self.world, overlap.second, None);
        None
    }

    fn open(world: &'a mut ModelWorld, plan: RunPlan) -> (Self, Vec<ModelMessage>) {
        let mut versions = TargetVersions::new(VersionRules {
            path: plan.path,
            accepted: Safety::Safe,
            is_partial: world.is_patch,
            are_targets_exact: true,
            evicts_by_target: world.config.keeps_what_is_settled()
                && world.config.evicts_per_subject()
                && world.layout != SubjectLayout::OneForAll,
        });
        let mut demand = CopyDemand::default();
        demand.durables.insert(DURABLE.into());
        let mut letters = Vec::new();
        let mut chosen = Vec::new();
        for letter in world.letters.clone() {
            let message = letter.message;
            let is_in_run = world.chance(plan.selected_percent);
            versions.add_letter(LetterFacts {
                rejected: identity(message.sequence),
                version: identity(message.version),
                target: Some(message.target),
                may_be_stored: letter.has_timed_out,
                is_in_run,
            });
            letters.push((letter, is_in_run));
            if is_in_run {
                chosen.push(message);
                demand.add_copy(&message.subject.to_string(), message.bytes);
            }
        }
        chosen.sort_by_key(|message| message.version);
        if plan.path == WritePath::Direct {
            interleave(&mut chosen, |message| Some(message.target));
        }
        let first_needed = chosen
            .iter()
            .map(|message| versions.first_needed(message.target, identity(message.version)))
            .min();
        let began = Instant::now();
        let mut redrive = Self {
            budget: CopyBudget::new(world.usage(), demand, began),
            rules: GuideRules {
                path: plan.path,
                letters,
                redriven: Vec::new(),
                copies: Vec::new(),
            },
            read_up_to: first_needed.map_or(0, |first| first - 1),
            has_advice: plan.refused_percent > 0 || plan.selected_percent < 100,
            world,
            plan,
            versions,
            began,
        };
        redrive.measure();
        redrive.budget.plan();
        (redrive, chosen)
    }

    fn read_stream(&mut self) {
        for (sequence, message) in self.world.stream.range(self.read_up_to + 1..) {
            self.versions.add_message(MessageFacts {
                identity: identity(*sequence),
                version: identity(message.version),
                target: Some(message.target),
                subject_hash: message.subject,
                reaches_sink: true,
            });
        }
        self.read_up_to = self.world.last_sequence();
    }

    /// Returns the write, unless the letter stays.
    fn decide(&mut self, message: ModelMessage) -> Option<TargetWrite> {
        self.read_stream();
        let write = TargetWrite {
            target: message.target,
            version: identity(message.version),
            checked_up_to: self.read_up_to,
        };
        let Some(conflict) = self.versions.decide(write, None).conflict else {
            return Some(write);
        };
        if self.rules.must_send(self.world, message) {
            self.world.violations.insert(Violation::SafeLetterKept);
        }
        self.has_advice |= matches!(conflict.remedy(), Remedy::SendTogether | Remedy::OlderFirst);
        self.world.events.insert(match conflict.safety() {
            Safety::Outdated => "outdated",
            Safety::Uncertain => "uncertain",
            Safety::Safe => "behind",
        });
        None
    }

    fn measure(&mut self) {
        self.budget.update(self.world.usage());
        if let Some(sequences) = self.budget.tail_to_measure() {
            for sequence in self.budget.tail.move_to(sequences) {
                if let Some(message) = self.world.stream.get(&sequence) {
                    self.budget
                        .tail
                        .add(sequence, &message.subject.to_string(), message.bytes);
                }
            }
        }
    }

    fn await_room(&mut self, message: ModelMessage) -> bool {
        for _ in 0..STALL_SECONDS {
            let now = self.began + Duration::from_secs(self.world.seconds);
            let Err(lack) = self
                .budget
                .take(&message.subject.to_string(), message.bytes, now)
            else {
                return true;
            };
            self.world.events.insert(lack.limit);
            self.pass_second();
            self.measure();
        }
        false
    }

    /// Lets a producer publish while a direct write waits in its batch. Returns the write unless
    /// its last check withholds it.
    fn wait_in_batch(&mut self, message: ModelMessage) -> Option<TargetWrite> {
        if self.world.chance(self.plan.live_percent) {
            self.world.produce();
            self.pass_second();
        }
        let write = self.decide(message);
        if write.is_none() {
            self.world.events.insert("withheld");
        }
        write
    }

    fn send(&mut self, message: ModelMessage, mut write: TargetWrite) {
        let mut letters = self.world.letters.iter();
        if !letters.any(|letter| letter.message.sequence == message.sequence) {
            self.world.violations.insert(Violation::SentTwice);
            return;
        }
        if self
            .rules
            .is_behind_patch(self.world, message, &self.world.history.iter())
        {
            self.world.violations.insert(Violation::PatchLost);
        }
        self.versions.note_sent(write);
        if self.plan.path == WritePath::Direct {
            let Some(checked) = self.wait_in_batch(message) else {
                return;
            };
            write = checked;
        }
        let has_traffic = self.world.chance(self.plan.live_percent);
        if has_traffic {
            self.world.produce();
            self.pass_second();
        }
        if self.plan.path != WritePath::Direct {
            if has_traffic {
                self.measure();
                if !self.await_room(message) {
                    return;
                }
            }
            let copy = self.world.publish(message).sequence;
            self.versions.add_copy(copy);
            self.rules.copies.push(copy);
        } else if self.world.chance(self.plan.refused_percent) {
            return;
        } else {
            self.world.write(message);
        }
        self.world.events.insert("sent");
        self.world
            .letters
            .retain(|letter| letter.message.sequence != message.sequence);
        self.rules.redriven.push(message.version);
        self.versions.note_confirmed(write);
        self.read_stream();
        if self.versions.find_race(write, self.read_up_to).is_some() {
            assert!(has_traffic, "a race without a producer");
            self.world.events.insert("race");
            self.world.reported.insert(message.target);
        }
    }

    fn pass_second(&mut self) {
        let keeps_order = self.plan.path != WritePath::UnorderedCopies;
        self.world
            .pass_second(keeps_order, self.plan.refused_percent);
    }

    /// Starts a stopped daemon after a while, lets it work off its backlog, and checks the sink.
    fn finish(&mut self) {
        for version in self.versions.not_rewritten() {
            let target = self.world.history[usize::try_from(version - 1).unwrap()].target;
            self.world.events.insert("not rewritten");
            self.world.reported.insert(target);
        }
        if self.world.consumers[0].speed == 0 {
            (0..STALL_SECONDS).for_each(|_| self.pass_second());
            self.world.consumers[0].speed = 50;
        }
        while self.world.has_work() {
            self.pass_second();
        }
        for (target, writes) in &self.world.sink {
            if writes.last() != writes.iter().max() && !self.world.reported.contains(target) {
                self.world.violations.insert(Violation::TargetWentBack);
            }
        }
    }
}
