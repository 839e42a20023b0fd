CREATE TABLE deposits (id text PRIMARY KEY);

-- The statement is the balance as last published. The token is the highest fencing token so far.
CREATE TABLE wallet (balance integer NOT NULL, statement integer NOT NULL, token bigint NOT NULL);
INSERT INTO wallet VALUES (0, 0, 0);

-- The audit trail of all statements.
CREATE TABLE statements (number serial, cents integer NOT NULL);
CREATE FUNCTION record_statement() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  INSERT INTO statements (cents) VALUES (NEW.statement);
  RETURN NULL;
END $$;
CREATE TRIGGER audit AFTER UPDATE OF statement ON wallet FOR EACH ROW EXECUTE FUNCTION record_statement();
