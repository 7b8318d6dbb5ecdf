CREATE TABLE "released" ("id" integer NOT NULL, "state" text, "stream_sequence" integer NOT NULL, "stream_created" text NOT NULL, PRIMARY KEY ("id")) STRICT;
INSERT INTO released (id, state, stream_sequence, stream_created) VALUES
    (1, 'second', 4, '2026-12-26T23:39:31.663638Z'),
    (2, 'second', 5, '2026-12-26T23:39:31.663638Z'),
    (3, 'second', 6, '2026-12-26T23:39:31.663638Z');
