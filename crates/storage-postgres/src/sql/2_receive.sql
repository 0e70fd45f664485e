-- Applications receive messages in their own transactions.
--
-- The active node moves messages from its receive queue into `sql_messages`. An application calls only
-- the functions in the schema `overlane`, which run with their owner's rights and a fixed search path.
--
-- The messages of one sender in one namespace form a lane. A transaction that receives from a lane
-- holds its advisory lock until it ends, which keeps the sender's order among parallel workers.

CREATE SCHEMA overlane;

CREATE TABLE overlane_node.sql_namespaces (
    id integer GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    name text NOT NULL UNIQUE,
    -- Whether the active node's configuration names it.
    routed boolean NOT NULL,
    failures_max integer NOT NULL,
    last_position bigint NOT NULL DEFAULT 0,
    -- The ids of the latest batch. The receive queue may still hold them, so the node acknowledges
    -- them there before it moves more.
    moved text[] NOT NULL DEFAULT '{}'
);
ALTER TABLE overlane_node.sql_namespaces ALTER moved SET STORAGE EXTERNAL;

CREATE TABLE overlane_node.sql_messages (
    namespace integer NOT NULL,
    failures integer NOT NULL DEFAULT 0,
    lane bigint NOT NULL,
    position bigint NOT NULL,
    received_at timestamptz NOT NULL,
    id text COLLATE "C" NOT NULL,
    sender text COLLATE "C" NOT NULL,
    body bytea NOT NULL,
    file_name text,
    retry_at timestamptz,
    error text,
    PRIMARY KEY (namespace, lane, position)
);

CREATE TABLE overlane_node.sql_parked (LIKE overlane_node.sql_messages INCLUDING ALL);
CREATE INDEX ON overlane_node.sql_parked (id);

-- Raises an error whose message starts with a code of `overlane explain`.
CREATE FUNCTION overlane_node.sql_raise(state text, code text, cause text, remedy text) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    RAISE EXCEPTION USING ERRCODE = state, MESSAGE = format('%s: %s', code, cause), HINT = remedy;
END $$;

CREATE FUNCTION overlane_node.sql_check_count(count integer) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    BATCH_MAX CONSTANT integer := 8192;
BEGIN
    IF count IS NULL OR count NOT BETWEEN 1 AND BATCH_MAX THEN
        PERFORM overlane_node.sql_raise('invalid_parameter_value', 'sql/bad_argument',
            format('max_count is %s', coalesce(count::text, 'NULL')), format('Use 1 to %s.', BATCH_MAX));
    END IF;
END $$;

-- Called by the node: sets the namespaces that go to SQL.
CREATE FUNCTION overlane_node.sql_route(names text[], failures integer) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    added integer;
BEGIN
    UPDATE overlane_node.sql_namespaces SET routed = name = ANY (names), failures_max = failures;
    FOR added IN
        INSERT INTO overlane_node.sql_namespaces (name, routed, failures_max)
        SELECT name, true, failures FROM (SELECT unnest(names) EXCEPT SELECT name FROM overlane_node.sql_namespaces) new (name)
        RETURNING id
    LOOP
        -- The lane that was served last. A rollback does not undo setval, so a lane whose
        -- transactions always abort cannot starve the others.
        EXECUTE format('CREATE SEQUENCE overlane_node.sql_turn_%s MINVALUE 0', added);
    END LOOP;
END $$;

-- Called by the node: appends a batch, and records its ids in the same transaction.
CREATE FUNCTION overlane_node.sql_append(
    space integer, ids text[], senders text[], lanes bigint[], received_ms bigint[], file_names text[], bodies bytea[]
) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    target text;
    base bigint;
BEGIN
    UPDATE overlane_node.sql_namespaces SET moved = ids, last_position = last_position + cardinality(ids)
    WHERE id = space
    RETURNING name, last_position - cardinality(ids) INTO STRICT target, base;
    INSERT INTO overlane_node.sql_messages (namespace, lane, position, received_at, id, sender, file_name, body)
    SELECT space, unnest(lanes), generate_series(base + 1, base + cardinality(ids)),
        to_timestamp(unnest(received_ms) / 1000::float8), unnest(ids), unnest(senders), unnest(file_names), unnest(bodies);
    PERFORM pg_notify('overlane', target);
END $$;

-- The table's size swings between empty and full, so its statistics mislead the planner. The
-- functions that run for every batch therefore force the primary key.
CREATE FUNCTION overlane.receive(namespace text, max_count integer DEFAULT 100)
RETURNS TABLE (id text, sender text, body bytea, file_name text, received_at timestamptz, failures integer)
LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off
AS $$
DECLARE
    BATCH_MAX_BYTES CONSTANT integer := 4 << 20;
    space overlane_node.sql_namespaces.id%TYPE;
    is_routed boolean;
    turn regclass;
    started bigint;
    current bigint;
    wrapped boolean := false;
    due timestamptz;
    first bigint;
    last bigint;
    moment timestamptz := clock_timestamp();
BEGIN
    PERFORM overlane_node.sql_check_count(max_count);
    SELECT n.id, n.routed INTO space, is_routed FROM overlane_node.sql_namespaces n WHERE n.name = receive.namespace;
    IF is_routed IS NOT TRUE AND NOT EXISTS (SELECT FROM overlane_node.sql_messages m WHERE m.namespace = space) THEN
        PERFORM overlane_node.sql_raise('invalid_parameter_value', 'sql/not_routed',
            format('the node does not route the namespace %L to SQL', left(receive.namespace, 80)),
            'Add it to postgres.namespaces in the node''s configuration, and restart the node.');
    END IF;
    turn := format('overlane_node.sql_turn_%s', space);
    started := coalesce(pg_sequence_last_value(turn), -1);
    current := started;
    LOOP
        SELECT m.lane, m.retry_at INTO current, due FROM overlane_node.sql_messages m
        WHERE m.namespace = space AND m.lane >= current + 1 ORDER BY m.lane, m.position LIMIT 1;
        EXIT WHEN wrapped AND (current IS NULL OR current > started);
        IF current IS NULL THEN
            wrapped := true;
            current := -1;
            CONTINUE;
        END IF;
        CONTINUE WHEN due > moment;
        CONTINUE WHEN NOT pg_try_advisory_xact_lock(hashint8extended(current, space));
        -- This statement sees what the lock's previous holder committed.
        SELECT min(b.position), max(b.position) INTO first, last FROM (
            SELECT m.position,
                sum(octet_length(m.body)) OVER earlier - octet_length(m.body) AS bytes_before,
                count(*) FILTER (WHERE m.retry_at > moment) OVER earlier AS delayed
            FROM overlane_node.sql_messages m WHERE m.namespace = space AND m.lane = current
            WINDOW earlier AS (ORDER BY m.position ROWS UNBOUNDED PRECEDING)
            ORDER BY m.position LIMIT max_count
        ) b WHERE b.bytes_before < BATCH_MAX_BYTES AND b.delayed = 0;
        CONTINUE WHEN first IS NULL;
        IF current <> started THEN
            PERFORM setval(turn, current);
        END IF;
        -- The ranges that this transaction may acknowledge, newest first.
        PERFORM set_config('overlane.received',
            concat_ws(',', format('{%s,%s,%s,%s}', space, current, first, last),
                nullif(current_setting('overlane.received', true), '')), true);
        RETURN QUERY SELECT m.id COLLATE "default", m.sender COLLATE "default", m.body, m.file_name, m.received_at, m.failures
        FROM overlane_node.sql_messages m
        WHERE m.namespace = space AND m.lane = current AND m.position BETWEEN first AND last ORDER BY m.position;
        RETURN;
    END LOOP;
END $$;

CREATE FUNCTION overlane.ack_all(ids text[]) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off
AS $$
DECLARE
    ranges bigint[] := format('{%s}', current_setting('overlane.received', true));
    missing integer := cardinality(ids);
    deleted integer;
BEGIN
    FOR i IN 1 .. coalesce(array_length(ranges, 1), 0) LOOP
        EXIT WHEN missing <= 0;
        -- IS TRUE keeps the ids in a hash table, whatever the planner expects of the range.
        DELETE FROM overlane_node.sql_messages m
        WHERE m.namespace = ranges[i][1] AND m.lane = ranges[i][2] AND m.position BETWEEN ranges[i][3] AND ranges[i][4]
            AND (m.id IN (SELECT unnest(ids))) IS TRUE;
        GET DIAGNOSTICS deleted = ROW_COUNT;
        missing := missing - deleted;
    END LOOP;
    -- An error, so that the effects of a message cannot commit without its removal.
    IF missing > 0 THEN
        PERFORM overlane_node.sql_raise('object_not_in_prerequisite_state', 'sql/not_received',
            format('%s of %s ids name no unacknowledged message that this transaction received', missing, cardinality(ids)),
            'Call overlane.receive and overlane.ack in one transaction, with autocommit off, and acknowledge each message once.');
    END IF;
END $$;

CREATE FUNCTION overlane.ack(id text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    PERFORM overlane.ack_all(ARRAY[id]);
END $$;

-- Returns 'retrying' or 'parked', or 'gone' if another worker has dealt with the message since.
CREATE FUNCTION overlane.fail(id text, error text DEFAULT NULL) RETURNS text
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    ERROR_MAX_CHARS CONSTANT integer := 1000;
    BACKOFF_MIN CONSTANT interval := '200 ms';
    BACKOFF_MAX CONSTANT interval := '5 s';
    failed record;
BEGIN
    IF fail.id IS NULL OR fail.id !~ '^[0-9a-f]{24}-[0-9]+$' THEN
        PERFORM overlane_node.sql_raise('invalid_parameter_value', 'delivery/bad_id',
            format('%L is not a message id', left(fail.id, 64)), 'Use an id that overlane.receive returned.');
    END IF;
    SELECT m.namespace, m.lane, m.position INTO failed FROM overlane_node.sql_messages m WHERE m.id = fail.id;
    PERFORM pg_advisory_xact_lock(hashint8extended(failed.lane, failed.namespace));
    UPDATE overlane_node.sql_messages m
    SET failures = m.failures + 1, error = left(fail.error, ERROR_MAX_CHARS),
        retry_at = clock_timestamp() + least(BACKOFF_MIN * 2 ^ least(m.failures, 10), BACKOFF_MAX)
    WHERE (m.namespace, m.lane, m.position) = (failed.namespace, failed.lane, failed.position);
    IF NOT FOUND THEN
        RETURN 'gone';
    END IF;
    WITH parked AS (
        DELETE FROM overlane_node.sql_messages m
        WHERE (m.namespace, m.lane, m.position) = (failed.namespace, failed.lane, failed.position)
            AND m.failures >= (SELECT n.failures_max FROM overlane_node.sql_namespaces n WHERE n.id = failed.namespace)
        RETURNING m.*
    ) INSERT INTO overlane_node.sql_parked SELECT * FROM parked;
    RETURN CASE WHEN FOUND THEN 'parked' ELSE 'retrying' END;
END $$;

CREATE FUNCTION overlane.parked()
RETURNS TABLE (id text, namespace text, sender text, body bytea, file_name text, received_at timestamptz, failures integer, error text)
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
    SELECT p.id, n.name, p.sender, p.body, p.file_name, p.received_at, p.failures, p.error
    FROM overlane_node.sql_parked p JOIN overlane_node.sql_namespaces n ON n.id = p.namespace
    ORDER BY n.name, p.position
$$;

CREATE FUNCTION overlane_node.sql_unpark(message text) RETURNS overlane_node.sql_parked
LANGUAGE plpgsql AS $$
DECLARE
    parked overlane_node.sql_parked;
BEGIN
    DELETE FROM overlane_node.sql_parked p WHERE p.id = message RETURNING p.* INTO parked;
    IF NOT FOUND THEN
        PERFORM overlane_node.sql_raise('invalid_parameter_value', 'sql/not_parked',
            format('no parked message has the id %L', left(message, 64)), 'List them with overlane.parked().');
    END IF;
    RETURN parked;
END $$;

CREATE FUNCTION overlane.retry(id text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    parked overlane_node.sql_parked := overlane_node.sql_unpark(id);
BEGIN
    -- The message returns to the head of its lane, which must not change under a worker.
    PERFORM pg_advisory_xact_lock(hashint8extended(parked.lane, parked.namespace));
    parked.failures := 0;
    parked.retry_at := NULL;
    INSERT INTO overlane_node.sql_messages SELECT parked.*;
    PERFORM pg_notify('overlane', n.name) FROM overlane_node.sql_namespaces n WHERE n.id = parked.namespace;
END $$;

CREATE FUNCTION overlane.discard(id text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    PERFORM overlane_node.sql_unpark(id);
END $$;

CREATE FUNCTION overlane.backlog()
RETURNS TABLE (namespace text, sender text, messages bigint, bytes bigint, next_id text, oldest timestamptz)
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
    SELECT n.name, m.sender, count(*), sum(octet_length(m.body)), (array_agg(m.id ORDER BY m.position))[1], min(m.received_at)
    FROM overlane_node.sql_messages m JOIN overlane_node.sql_namespaces n ON n.id = m.namespace
    GROUP BY n.name, m.sender ORDER BY min(m.received_at)
$$;

REVOKE ALL ON ALL FUNCTIONS IN SCHEMA overlane, overlane_node FROM PUBLIC;
