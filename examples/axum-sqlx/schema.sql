CREATE TABLE orders (id bigint PRIMARY KEY, total text NOT NULL);
CREATE TABLE invoices (number bigserial PRIMARY KEY, order_id bigint NOT NULL, total text NOT NULL);
