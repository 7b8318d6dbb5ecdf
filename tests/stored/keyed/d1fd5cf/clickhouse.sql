CREATE TABLE released (`id` Int64, `state` Nullable(String), `stream_sequence` UInt64, `stream_created` DateTime64(6, 'UTC'), `jetsink_version` UInt128 MATERIALIZED bitOr(bitShiftLeft(toUInt128(toUnixTimestamp64Micro(stream_created)), 64), toUInt128(stream_sequence))) ENGINE = ReplacingMergeTree(jetsink_version) PRIMARY KEY (id) ORDER BY (id) SETTINGS fsync_after_insert = 1, fsync_part_directory = 1, index_granularity = 8192;
INSERT INTO released (id, state, stream_sequence, stream_created) VALUES
    (1, 'second', 4, '2026-12-26 23:39:31.663638'),
    (2, 'second', 5, '2026-12-26 23:39:31.663638'),
    (3, 'second', 6, '2026-12-26 23:39:31.663638');
