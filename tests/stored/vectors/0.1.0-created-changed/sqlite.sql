CREATE TABLE "orders" ("n" text, "place" text NOT NULL, "stream_sequence" integer NOT NULL, "stream_created" text NOT NULL, PRIMARY KEY ("place")) STRICT;
INSERT INTO orders (place, n, stream_sequence, stream_created) VALUES
    ('src._a', '4', '4', '2026-12-26T04:03:06.860173Z'),
    ('src._b', '5', '5', '2026-12-26T04:03:06.860173Z');
