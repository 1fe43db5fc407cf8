CREATE TABLE counts (minute timestamptz NOT NULL, page text NOT NULL, clicks bigint NOT NULL);
