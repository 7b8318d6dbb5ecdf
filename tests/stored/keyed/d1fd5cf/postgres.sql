CREATE TABLE released (id bigint NOT NULL, state text, stream_sequence bigint NOT NULL, stream_created timestamp with time zone NOT NULL, PRIMARY KEY (id));
INSERT INTO released (id, state, stream_sequence, stream_created) VALUES
    (1, 'second', 4, '2026-12-26 23:39:31.663638+00'),
    (2, 'second', 5, '2026-12-26 23:39:31.663638+00'),
    (3, 'second', 6, '2026-12-26 23:39:31.663638+00');
