-- The source database of postgres.rs, with the rows of its snapshot.

CREATE TABLE teams (id int PRIMARY KEY, owner_id int);
CREATE TABLE users (
    id int PRIMARY KEY,
    email text NOT NULL UNIQUE,
    team_id int REFERENCES teams ON DELETE SET NULL,
    order_count int NOT NULL DEFAULT 0,
    changed_at timestamptz NOT NULL
);
ALTER TABLE teams ADD FOREIGN KEY (owner_id) REFERENCES users ON DELETE SET NULL ON UPDATE CASCADE;
CREATE TABLE orders (
    id int PRIMARY KEY,
    user_id int NOT NULL REFERENCES users ON DELETE CASCADE ON UPDATE CASCADE
);
CREATE TABLE slots (id int PRIMARY KEY, position int NOT NULL UNIQUE DEFERRABLE);

CREATE TABLE payments (
    order_id int REFERENCES orders ON DELETE CASCADE,
    year int,
    amount numeric(10, 2),
    PRIMARY KEY (order_id, year)
) PARTITION BY LIST (year);
CREATE TABLE payments_2025 PARTITION OF payments FOR VALUES IN (2025);
CREATE TABLE payments_2026 PARTITION OF payments FOR VALUES IN (2026);

CREATE SCHEMA audit;
CREATE TABLE audit.orders (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, user_id int, copy jsonb);

-- A table without a primary key. An update of its unique column must not leave the old row in the copy.
CREATE TABLE codes (code int NOT NULL UNIQUE, label text);
ALTER TABLE codes REPLICA IDENTITY FULL;

-- The table is from articles.rs. Compression would keep its long values inside their rows.
ALTER TABLE articles ALTER body SET STORAGE EXTERNAL;

-- The event of a new row here shows that Debezium has sent all earlier changes.
CREATE TABLE marks (id serial PRIMARY KEY);

CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    NEW.changed_at = clock_timestamp();
    RETURN NEW;
END $$;
CREATE TRIGGER touch BEFORE INSERT OR UPDATE ON users FOR EACH ROW EXECUTE FUNCTION touch();

CREATE FUNCTION book() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    UPDATE users SET order_count = order_count + 1 WHERE id = NEW.user_id;
    INSERT INTO payments VALUES (NEW.id, 2025 + NEW.id % 2, NEW.id / 100.0);
    INSERT INTO audit.orders (user_id, copy) VALUES (NEW.user_id, to_jsonb(NEW));
    RETURN NULL;
END $$;
CREATE TRIGGER book AFTER INSERT ON orders FOR EACH ROW EXECUTE FUNCTION book();

INSERT INTO users (id, email) SELECT n, n || '@example.org' FROM generate_series(0, 19) n;
INSERT INTO teams SELECT n, n FROM generate_series(0, 4) n;
UPDATE users SET team_id = id % 5;
INSERT INTO orders SELECT n, n % 20 FROM generate_series(1, 200) n;
INSERT INTO slots SELECT n, n FROM generate_series(0, 9) n;
INSERT INTO codes SELECT n, n FROM generate_series(0, 9) n;
INSERT INTO articles VALUES (0, 'first', 0, repeat('0', 3000));
INSERT INTO prices VALUES (100, 1);
INSERT INTO marks DEFAULT VALUES;
