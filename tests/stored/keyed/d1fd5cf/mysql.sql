CREATE TABLE `released` (
  `id` bigint(20) NOT NULL,
  `state` longtext DEFAULT NULL,
  `stream_sequence` bigint(20) NOT NULL,
  `stream_created` datetime(6) NOT NULL,
  PRIMARY KEY (`id`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci ROW_FORMAT=DYNAMIC;
INSERT INTO released (id, state, stream_sequence, stream_created) VALUES
    (1, 'second', 4, '2026-12-26 23:39:31.663638'),
    (2, 'second', 5, '2026-12-26 23:39:31.663638'),
    (3, 'second', 6, '2026-12-26 23:39:31.663638');
