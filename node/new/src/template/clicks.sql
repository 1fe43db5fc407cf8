-- The server needs `wal_level = logical`, and the job's user the attribute REPLICATION.
CREATE TABLE clicks (id bigserial PRIMARY KEY, at timestamptz NOT NULL, page text NOT NULL);
CREATE PUBLICATION clicks FOR TABLE clicks;
INSERT INTO clicks (at, page) VALUES
  ('2026-11-20T08:00:05Z', '/home'),
  ('2026-11-20T08:00:20Z', '/cart'),
  ('2026-11-20T08:00:41Z', '/home'),
  ('2026-11-20T08:01:02Z', '/home'),
  ('2026-11-20T08:00:58Z', '/cart'),
  ('2026-11-20T08:01:30Z', '/pay'),
  ('2026-11-20T08:02:10Z', '/home');
