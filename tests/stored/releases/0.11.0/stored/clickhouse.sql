CREATE TABLE default.orders
(
    `stream` String,
    `stream_sequence` UInt64,
    `timestamp` DateTime64(6, 'UTC'),
    `subject` String,
    `message_id` String,
    `headers` String CODEC(ZSTD(1)),
    `payload` String CODEC(ZSTD(1))
)
ENGINE = ReplacingMergeTree
PARTITION BY toYYYYMM(timestamp)
PRIMARY KEY (stream, stream_sequence, timestamp)
ORDER BY (stream, stream_sequence, timestamp)
SETTINGS fsync_after_insert = 1, fsync_part_directory = 1, index_granularity = 8192;
INSERT INTO orders VALUES ('ORDERS',1,'2027-01-09 20:51:50.867508','orders.new','','{}','{"order":1}'),('ORDERS',2,'2027-01-09 20:51:50.867915','orders.new','','{}','{"order":2}'),('ORDERS',3,'2027-01-09 20:51:50.868166','orders.new','','{}','{"order":3}');
