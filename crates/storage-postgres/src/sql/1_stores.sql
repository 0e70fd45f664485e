-- The node's private state. No other role needs any privilege here.
CREATE SCHEMA overlane_node;

-- Every release reads this table and the lease before it knows the version, so their columns
-- never change.
CREATE TABLE overlane_node.node (
    one boolean PRIMARY KEY DEFAULT true CHECK (one),
    version integer NOT NULL,
    -- Tells this database from another one of the same identity.
    id bigint NOT NULL,
    did bytea NOT NULL,
    network bigint NOT NULL,
    state text NOT NULL DEFAULT 'serving',
    state_note text NOT NULL DEFAULT '',
    -- When `overlane replay recover` last ran, in Unix milliseconds.
    recovered_ms bigint NOT NULL DEFAULT 0
);

CREATE TABLE overlane_node.lease (
    one boolean PRIMARY KEY DEFAULT true CHECK (one),
    -- Random for each term. Being unique, it makes a takeover wait for `open_writer`, while a
    -- renewal does not.
    holder bigint NOT NULL UNIQUE,
    name text NOT NULL,
    term bigint NOT NULL,
    expires timestamptz NOT NULL
);
INSERT INTO overlane_node.lease (holder, name, term, expires) VALUES (0, '', 0, 'epoch');

-- One row for each connection that commits.
CREATE TABLE overlane_node.writers (
    name text PRIMARY KEY,
    token bigint,
    commits bigint NOT NULL DEFAULT 0
);

CREATE FUNCTION overlane_node.require_fsync() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF current_setting('fsync') = 'off' THEN
        RAISE 'fsync is off' USING ERRCODE = 'OV002';
    END IF;
END $$;

-- Ends the other sessions whose name matches, and with them their locks.
CREATE FUNCTION overlane_node.end_sessions(pattern text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    other integer;
BEGIN
    FOR other IN
        SELECT pid FROM pg_stat_activity
        WHERE datname = current_database() AND application_name LIKE pattern
            AND pid <> pg_backend_pid()
    LOOP
        BEGIN
            PERFORM pg_terminate_backend(other);
        EXCEPTION WHEN insufficient_privilege THEN
            -- A session of another role ends through its idle_in_transaction_session_timeout.
            NULL;
        END;
    END LOOP;
END $$;

-- Takes an expired lease and revokes every token. Returns the new term, or null.
CREATE FUNCTION overlane_node.acquire(new_holder bigint, new_name text, ttl_ms bigint)
RETURNS bigint LANGUAGE plpgsql SET lock_timeout = '2s' AS $$
DECLARE
    former bigint;
    new_term bigint;
BEGIN
    PERFORM overlane_node.require_fsync();
    SELECT holder INTO former FROM overlane_node.lease WHERE expires <= clock_timestamp();
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    PERFORM overlane_node.end_sessions('overlane ' || to_hex(former) || ' %');
    UPDATE overlane_node.lease
    SET holder = new_holder, name = new_name, term = term + 1,
        expires = clock_timestamp() + ttl_ms * interval '1 millisecond'
    WHERE holder = former AND expires <= clock_timestamp()
    RETURNING term INTO new_term;
    IF FOUND THEN
        UPDATE overlane_node.writers SET token = NULL;
    END IF;
    RETURN new_term;
END $$;

-- A lost renewal only hastens a takeover, so it waits for neither the disk nor a replica.
CREATE FUNCTION overlane_node.renew(own_holder bigint, ttl_ms bigint)
RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    PERFORM set_config('synchronous_commit', 'off', true);
    UPDATE overlane_node.lease
    SET expires = clock_timestamp() + ttl_ms * interval '1 millisecond'
    WHERE holder = own_holder;
    RETURN FOUND;
END $$;

-- Gives a writer a new token, so that a commit still in flight on its previous connection either
-- has landed or never will. Returns its number of commits.
CREATE FUNCTION overlane_node.open_writer(own_holder bigint, writer text, new_token bigint)
RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    counted bigint;
BEGIN
    PERFORM overlane_node.require_fsync();
    PERFORM FROM overlane_node.lease WHERE holder = own_holder FOR KEY SHARE;
    IF NOT FOUND THEN
        RAISE 'another process has taken over' USING ERRCODE = 'OV001';
    END IF;
    PERFORM overlane_node.end_sessions(replace(current_setting('application_name'), '_', '\_'));
    INSERT INTO overlane_node.writers (name, token) VALUES (writer, new_token)
    ON CONFLICT (name) DO UPDATE SET token = new_token
    RETURNING commits INTO counted;
    RETURN counted;
END $$;

-- The first statement of every transaction that writes. Its row lock orders the transaction
-- before or after a takeover.
CREATE FUNCTION overlane_node.fence(writer text, own_token bigint)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    UPDATE overlane_node.writers SET commits = commits + 1
    WHERE name = writer AND token = own_token AND current_setting('fsync') = 'on';
    IF NOT FOUND THEN
        PERFORM overlane_node.require_fsync();
        RAISE 'another process has taken over' USING ERRCODE = 'OV001';
    END IF;
END $$;

-- Keys and values are those of the embedded stores. The node computes each checksum over both.
-- Most values are encrypted, so compressing them would only cost time.
DO $$
DECLARE
    name text;
BEGIN
    FOREACH name IN ARRAY
        ARRAY['replay', 'queues', 'refs', 'documents', 'groups_rows', 'mail_rows']
    LOOP
        EXECUTE format(
            'CREATE TABLE overlane_node.%1$I (
                key bytea PRIMARY KEY,
                value bytea NOT NULL,
                checksum bigint NOT NULL
            ) WITH (fillfactor = 70, toast_tuple_target = 8160);
            ALTER TABLE overlane_node.%1$I ALTER value SET STORAGE EXTERNAL', name);
    END LOOP;
    FOREACH name IN ARRAY ARRAY['groups_entries', 'mail_entries'] LOOP
        -- seq is an unsigned 64-bit number in big-endian order.
        EXECUTE format(
            'CREATE TABLE overlane_node.%1$I (
                log bytea,
                seq bytea,
                id bytea NOT NULL,
                entry bytea NOT NULL,
                entry_checksum bigint NOT NULL,
                envelope bytea NOT NULL,
                envelope_checksum bigint NOT NULL,
                PRIMARY KEY (log, seq),
                UNIQUE (log, id)
            );
            ALTER TABLE overlane_node.%1$I ALTER envelope SET STORAGE EXTERNAL', name);
    END LOOP;
END $$;

-- Lists the replay records a second time, so that a deleted one is noticed.
CREATE TABLE overlane_node.replay_names (key bytea PRIMARY KEY);

-- Replay records that an operator has cleared.
CREATE TABLE overlane_node.replay_cleared (
    key bytea NOT NULL,
    value bytea,
    cleared_at timestamptz NOT NULL DEFAULT now()
);
