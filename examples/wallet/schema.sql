CREATE TABLE deposits (id text PRIMARY KEY);
CREATE TABLE statements (number integer NOT NULL, cents integer NOT NULL);

-- The token is the highest fencing token so far.
CREATE TABLE wallet (balance integer NOT NULL, last_statement integer NOT NULL, token bigint NOT NULL);
INSERT INTO wallet VALUES (0, 0, 0);
