-- The tables of the example `orders`.
CREATE TABLE customers (id bigint PRIMARY KEY, region text NOT NULL);
CREATE TABLE orders (id bigserial PRIMARY KEY, customer bigint NOT NULL, cents bigint NOT NULL);
CREATE TABLE totals (region text PRIMARY KEY, cents bigint NOT NULL);

CREATE PUBLICATION for_gear FOR TABLE customers, orders;

INSERT INTO customers SELECT i, 'region ' || i % 5 FROM generate_series(1, 100) i;
INSERT INTO orders (customer, cents) SELECT 1 + i % 100, i FROM generate_series(1, 2000) i;
