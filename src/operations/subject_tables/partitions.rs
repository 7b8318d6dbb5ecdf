//! Chooses between a partitioned table and its partitions.
//!
//! Debezium's snapshot has their rows twice, under the subjects of both sides. Later changes come
//! under only one side, and the other side's pipeline would overwrite them with the snapshot.

use jetsink_nats::{ApiError, NatsError, StreamReader};
use jetsink_stages::transform::DebeziumOrigin;

use super::{SubjectExclusion, SubjectTables, TableSearch, TableSearchError};

/// Why a table gets no pipeline. Each variant names the table that has the same rows.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum PartitionOverlap {
    #[error(
        "through partitioning, its table shares rows with {0}, which has a pipeline; if the changes \
         come on this subject, add .off to the name of that pipeline's file, and repeat this command"
    )]
    OtherHasPipeline(String),
    #[error(
        "it has only a snapshot, and through partitioning its table shares rows with {0}, whose \
         subject has the changes; it needs no pipeline"
    )]
    OtherHasChanges(String),
    #[error(
        "through partitioning, its table shares rows with {0}, and both subjects have changes; \
         publish a new snapshot to an empty stream, or choose one side with --subject"
    )]
    BothHaveChanges(String),
    #[error(
        "its table has partitions with their own subjects, such as {0}. If the source's publication \
         has publish_via_partition_root, the changes will come on this subject: then add .off to the \
         names of the partitions' files, and repeat this command"
    )]
    NeitherHasChanges(String),
}

/// A table that has a pipeline, or a subject of Debezium.
struct CandidateTable {
    name: String,
    /// The tables of which it is a partition.
    ancestors: Vec<String>,
    state: CandidateState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum CandidateState {
    OnlySnapshot,
    HasChanges,
    HasPipeline,
}

impl TableSearch<'_> {
    /// Leaves out the subjects whose rows another subject has too. `running` are the tables that
    /// this stream's pipelines already write.
    pub async fn leave_out_overlaps(
        &self,
        tables: &mut SubjectTables,
        running: &[&str],
    ) -> Result<(), TableSearchError> {
        let mut candidates = Vec::new();
        for table in &tables.found {
            if table.debezium.is_some() {
                candidates.push(CandidateTable {
                    name: table.features.catalog_name.clone(),
                    ancestors: table.features.partition_ancestors.clone(),
                    state: self.state_of(&table.subject).await?,
                });
            }
        }
        if candidates.is_empty() {
            return Ok(());
        }
        for name in running {
            let features = self.catalog.features(name).await?;
            candidates.push(CandidateTable {
                name: features.catalog_name,
                ancestors: features.partition_ancestors,
                state: CandidateState::HasPipeline,
            });
        }
        for table in std::mem::take(&mut tables.found) {
            let candidate = candidates
                .iter()
                .find(|candidate| candidate.name == table.features.catalog_name);
            match candidate.and_then(|candidate| candidate.overlap(&candidates)) {
                Some(overlap) => tables
                    .left_out
                    .push((table.subject, SubjectExclusion::Overlap(overlap))),
                None => tables.found.push(table),
            }
        }
        Ok(())
    }

    async fn state_of(&self, subject: &str) -> Result<CandidateState, NatsError> {
        let is_snapshot = match StreamReader::new(self.connection, self.stream)
            .last(subject)
            .await
        {
            Ok(message) => {
                DebeziumOrigin::of(&message.body).is_some_and(|origin| origin.is_snapshot)
            }
            Err(ApiError::MessageNotFound) => true,
            Err(error) => return Err(error.into()),
        };
        Ok(if is_snapshot {
            CandidateState::OnlySnapshot
        } else {
            CandidateState::HasChanges
        })
    }
}

impl CandidateTable {
    /// Returns why the table must give way to another of these tables.
    fn overlap(&self, all: &[Self]) -> Option<PartitionOverlap> {
        let overlapping = |state| {
            all.iter()
                .filter(|other| self.contains(other) || other.contains(self))
                .find(|other| other.state == state)
                .map(|other| other.name.clone())
        };
        if let Some(other) = overlapping(CandidateState::HasPipeline) {
            return Some(PartitionOverlap::OtherHasPipeline(other));
        }
        let has_changes = self.state == CandidateState::HasChanges;
        match (has_changes, overlapping(CandidateState::HasChanges)) {
            (true, None) => None,
            (true, Some(other)) => Some(PartitionOverlap::BothHaveChanges(other)),
            (false, Some(other)) => Some(PartitionOverlap::OtherHasChanges(other)),
            (false, None) => {
                let partition = all.iter().find(|other| self.contains(other))?;
                Some(PartitionOverlap::NeitherHasChanges(partition.name.clone()))
            }
        }
    }

    fn contains(&self, other: &Self) -> bool {
        other.ancestors.contains(&self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::CandidateState::{HasChanges, HasPipeline, OnlySnapshot};
    use super::*;

    #[test]
    fn the_side_with_changes_is_kept_and_otherwise_the_partitions() {
        let tree: [(&str, &[&str]); 4] = [
            ("all", &[]),
            ("year", &["all"]),
            ("may", &["all", "year"]),
            ("june", &["all", "year"]),
        ];
        for (root, may, expected) in [
            (OnlySnapshot, OnlySnapshot, "may june"),
            (OnlySnapshot, HasChanges, "may june"),
            (HasChanges, OnlySnapshot, "all"),
            (HasChanges, HasChanges, ""),
            (OnlySnapshot, HasPipeline, "june"),
            (HasPipeline, HasChanges, ""),
        ] {
            let tables: Vec<_> = tree
                .iter()
                .zip([root, OnlySnapshot, may, OnlySnapshot])
                .map(|((name, ancestors), state)| CandidateTable {
                    name: (*name).to_owned(),
                    ancestors: ancestors.iter().map(ToString::to_string).collect(),
                    state,
                })
                .collect();
            let new: Vec<_> = tables
                .iter()
                .filter(|table| table.state != HasPipeline && table.overlap(&tables).is_none())
                .map(|table| table.name.as_str())
                .collect();
            assert_eq!(new.join(" "), expected);
        }
    }
}
