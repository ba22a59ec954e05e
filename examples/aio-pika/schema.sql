CREATE TABLE order_states (id bigint PRIMARY KEY, state text NOT NULL);
