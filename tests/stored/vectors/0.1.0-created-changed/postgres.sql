CREATE TABLE "orders" ("n" text, "place" text NOT NULL, "stream_sequence" bigint NOT NULL, "stream_created" timestamptz NOT NULL, PRIMARY KEY ("place"));
INSERT INTO orders (place, n, stream_sequence, stream_created) VALUES
    ('src._a', '4', '4', '2026-12-26 04:03:06.860173+00'),
    ('src._b', '5', '5', '2026-12-26 04:03:06.860173+00');
