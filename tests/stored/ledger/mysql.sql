CREATE TABLE `of_messages` (
  `stream_sequence` bigint(20) NOT NULL,
  `timestamp` datetime(6) NOT NULL,
  `applied_at` datetime(6) NOT NULL,
  PRIMARY KEY (`stream_sequence`,`timestamp`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci ROW_FORMAT=DYNAMIC;
CREATE TABLE `of_messages_state` (
  `format` bigint(20) NOT NULL,
  `stream` varchar(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  `durable` varchar(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  `pruned_until` datetime(6) DEFAULT NULL,
  PRIMARY KEY (`format`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci ROW_FORMAT=DYNAMIC;
INSERT INTO of_messages_state VALUES (1, 'ORDERS', 'sink', NULL);
INSERT INTO of_messages VALUES (1, '2026-11-30 22:36:27.322561', '2026-11-30 22:36:28.322511');
INSERT INTO of_messages VALUES (2, '2026-11-30 22:36:27.322611', '2026-11-30 22:36:28.322511');
CREATE TABLE `of_keys` (
  `key_hash` varchar(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  `stream_created` datetime(6) NOT NULL,
  `stream_sequence` bigint(20) NOT NULL,
  `timestamp` datetime(6) NOT NULL,
  PRIMARY KEY (`key_hash`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci ROW_FORMAT=DYNAMIC;
CREATE TABLE `of_keys_state` (
  `format` bigint(20) NOT NULL,
  `stream` varchar(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  `durable` varchar(255) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
  `pruned_until` datetime(6) DEFAULT NULL,
  PRIMARY KEY (`format`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci ROW_FORMAT=DYNAMIC;
INSERT INTO of_keys_state VALUES (1, 'ORDERS', 'sink', NULL);
INSERT INTO of_keys VALUES ('543422785086c567b59ba411b0bb93ea', '1970-01-01 00:00:00.000000', 1, '2026-11-30 22:36:27.322561');
INSERT INTO of_keys VALUES ('8183267101cc0a144327b81736874c90', '1970-01-01 00:00:00.000000', 2, '2026-11-30 22:36:27.322611');
