-- The ledger's tables, in the node's database. Run this as the node's role.

BEGIN;

CREATE SCHEMA ledger;

-- Each sender has its own accounts. An account opens with 1,000.
CREATE TABLE ledger.accounts (
    owner text,
    name text,
    balance bigint NOT NULL DEFAULT 1000 CHECK (balance >= 0),
    PRIMARY KEY (owner, name)
);

-- There is no unique key on the reference: nothing here has to recognise a repeated message.
CREATE TABLE ledger.journal (
    entry bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    owner text NOT NULL,
    reference text NOT NULL,
    outcome text NOT NULL
);

-- Applies {"reference": "r1", "from": "alice", "to": "bob", "amount": 5}. Returns 'r1 paid' or 'r1 declined'.
CREATE FUNCTION ledger.transfer(sender text, request jsonb) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    amount bigint := request ->> 'amount';
    outcome text := 'declined';
BEGIN
    IF (amount > 0) IS NOT TRUE THEN
        RAISE data_exception USING MESSAGE = 'the amount must be positive';
    END IF;
    INSERT INTO ledger.accounts (owner, name) VALUES (sender, request ->> 'from'), (sender, request ->> 'to')
    ON CONFLICT DO NOTHING;
    UPDATE ledger.accounts SET balance = balance - amount
    WHERE owner = sender AND name = request ->> 'from' AND balance >= amount;
    IF FOUND THEN
        UPDATE ledger.accounts SET balance = balance + amount WHERE owner = sender AND name = request ->> 'to';
        outcome := 'paid';
    END IF;
    INSERT INTO ledger.journal (owner, reference, outcome) VALUES (sender, request ->> 'reference', outcome);
    RETURN format('%s %s', request ->> 'reference', outcome);
END $$;

-- The workers' role, unless an administrator has created it.
DO $$
BEGIN
    IF to_regrole('ledger_worker') IS NULL THEN
        CREATE ROLE ledger_worker LOGIN;
    END IF;
END $$;
GRANT USAGE ON SCHEMA overlane, ledger TO ledger_worker;
GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA overlane TO ledger_worker;
GRANT SELECT, INSERT, UPDATE ON ALL TABLES IN SCHEMA ledger TO ledger_worker;

COMMIT;
