CREATE TABLE "orders" ("n" text, "place" text NOT NULL, "stream_sequence" UInt64 NOT NULL, "stream_created" DateTime64(6, 'UTC') NOT NULL, "jetsink_version" UInt128 MATERIALIZED bitOr(bitShiftLeft(toUInt128(toUnixTimestamp64Micro("stream_created")), 64), toUInt128("stream_sequence")), PRIMARY KEY ("place")) ENGINE = ReplacingMergeTree("jetsink_version") SETTINGS fsync_after_insert = 1, fsync_part_directory = 1;
INSERT INTO orders (place, n, stream_sequence, stream_created) VALUES
    ('src._a', '4', '4', '2026-12-26 04:03:06.860173'),
    ('src._b', '5', '5', '2026-12-26 04:03:06.860173');
