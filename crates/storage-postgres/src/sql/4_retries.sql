-- Retries follow the node's backoff or the worker's delay, and workers may opt out of a lane's order.

ALTER TABLE overlane_node.sql_namespaces ADD retry_ms bigint NOT NULL DEFAULT 1000;

-- Returns 'retrying' or 'parked', or 'gone' if another worker has dealt with the message since.
CREATE FUNCTION overlane.nack(id text, delay interval DEFAULT NULL, reason text DEFAULT NULL) RETURNS text
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    REASON_MAX_CHARS CONSTANT integer := 1000;
    DELAY_MAX CONSTANT interval := '30 days';
    ranges bigint[] := format('{%s}', current_setting('overlane.received', true));
    failed overlane_node.sql_messages;
    space overlane_node.sql_namespaces;
BEGIN
    IF nack.id IS NULL OR nack.id !~ '^[0-9a-f]{24}-[0-9]+$' THEN
        PERFORM overlane_node.sql_raise('invalid_parameter_value', 'delivery/bad_id',
            format('%L is not a message id', left(nack.id, 64)), 'Use an id that overlane.receive returned.');
    END IF;
    IF delay NOT BETWEEN interval '0' AND DELAY_MAX THEN
        PERFORM overlane_node.sql_raise('invalid_parameter_value', 'sql/bad_argument',
            format('delay is %s', delay), 'Use 0 to 30 days.');
    END IF;
    FOR i IN 1 .. coalesce(array_length(ranges, 1), 0) LOOP
        SELECT m.namespace, m.lane, m.position INTO failed.namespace, failed.lane, failed.position
        FROM overlane_node.sql_messages m
        WHERE m.namespace = ranges[i][1] AND m.lane = ranges[i][2] AND m.position BETWEEN ranges[i][3] AND ranges[i][4]
            AND m.id = nack.id;
        EXIT WHEN FOUND;
    END LOOP;
    -- This transaction did not receive it, so it waits for the workers that hold its lane.
    IF failed.position IS NULL THEN
        SELECT m.namespace, m.lane, m.position INTO failed.namespace, failed.lane, failed.position
        FROM overlane_node.sql_messages m WHERE m.id = nack.id;
        PERFORM pg_advisory_xact_lock(hashint8extended(failed.lane, failed.namespace));
    END IF;
    SELECT n.failures_max, n.retry_ms INTO space.failures_max, space.retry_ms
    FROM overlane_node.sql_namespaces n WHERE n.id = failed.namespace;
    UPDATE overlane_node.sql_messages m
    SET failures = m.failures + 1, error = coalesce(left(reason, REASON_MAX_CHARS), m.error),
        retry_at = clock_timestamp()
            + coalesce(delay, space.retry_ms * least(4 ^ least(m.failures, 3), 60) * interval '1 ms')
    WHERE (m.namespace, m.lane, m.position) = (failed.namespace, failed.lane, failed.position);
    IF NOT FOUND THEN
        RETURN 'gone';
    END IF;
    WITH parked AS (
        DELETE FROM overlane_node.sql_messages m
        WHERE (m.namespace, m.lane, m.position) = (failed.namespace, failed.lane, failed.position)
            AND m.failures >= space.failures_max
        RETURNING m.*
    ) INSERT INTO overlane_node.sql_parked SELECT * FROM parked;
    RETURN CASE WHEN FOUND THEN 'parked' ELSE 'retrying' END;
END $$;

CREATE OR REPLACE FUNCTION overlane.fail(id text, error text DEFAULT NULL) RETURNS text
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    RETURN overlane.nack(id, NULL, error);
END $$;

-- Also ends the wait of a message that is not parked.
CREATE OR REPLACE FUNCTION overlane.retry(id text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    parked overlane_node.sql_parked;
BEGIN
    UPDATE overlane_node.sql_messages m SET retry_at = NULL
    WHERE m.id = retry.id AND m.retry_at > clock_timestamp() RETURNING m.namespace INTO parked.namespace;
    IF NOT FOUND THEN
        parked := overlane_node.sql_unpark(id);
        -- The message returns to the head of its lane, which must not change under a worker.
        PERFORM pg_advisory_xact_lock(hashint8extended(parked.lane, parked.namespace));
        parked.failures := 0;
        parked.retry_at := NULL;
        INSERT INTO overlane_node.sql_messages SELECT parked.*;
    END IF;
    PERFORM pg_notify('overlane', n.name) FROM overlane_node.sql_namespaces n WHERE n.id = parked.namespace;
END $$;

-- Shares a lane's lock with other unordered workers, and locks the rows that it returns.
CREATE FUNCTION overlane.receive_unordered(namespace text, max_count integer DEFAULT 100)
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
    first bigint;
    last bigint;
    bytes bigint := 0;
    moment timestamptz := clock_timestamp();
BEGIN
    PERFORM overlane_node.sql_check_count(max_count);
    SELECT n.id, n.routed INTO space, is_routed FROM overlane_node.sql_namespaces n WHERE n.name = receive_unordered.namespace;
    IF is_routed IS NOT TRUE AND NOT EXISTS (SELECT FROM overlane_node.sql_messages m WHERE m.namespace = space) THEN
        -- It raises the error.
        PERFORM overlane.receive(namespace, max_count);
    END IF;
    turn := format('overlane_node.sql_turn_%s', space);
    started := coalesce(pg_sequence_last_value(turn), -1);
    current := started;
    WHILE first IS NULL LOOP
        SELECT m.lane INTO current FROM overlane_node.sql_messages m
        WHERE m.namespace = space AND m.lane >= current + 1 ORDER BY m.lane, m.position LIMIT 1;
        IF wrapped AND (current IS NULL OR current > started) THEN
            RETURN;
        ELSIF current IS NULL THEN
            wrapped := true;
            current := -1;
        ELSIF pg_try_advisory_xact_lock_shared(hashint8extended(current, space)) THEN
            FOR last, id, sender, body, file_name, received_at, failures IN
                SELECT m.position, m.id, m.sender, m.body, m.file_name, m.received_at, m.failures
                FROM overlane_node.sql_messages m
                WHERE m.namespace = space AND m.lane = current AND (m.retry_at > moment) IS NOT TRUE
                ORDER BY m.position LIMIT max_count FOR UPDATE SKIP LOCKED
            LOOP
                RETURN NEXT;
                first := coalesce(first, last);
                bytes := bytes + octet_length(body);
                EXIT WHEN bytes >= BATCH_MAX_BYTES;
            END LOOP;
        END IF;
    END LOOP;
    IF current <> started THEN
        PERFORM setval(turn, current);
    END IF;
    PERFORM set_config('overlane.received',
        concat_ws(',', format('{%s,%s,%s,%s}', space, current, first, last),
            nullif(current_setting('overlane.received', true), '')), true);
END $$;

REVOKE ALL ON FUNCTION overlane.nack, overlane.receive_unordered FROM PUBLIC;

-- A role that may call a function may call its new variant.
DO $$
DECLARE
    granted record;
BEGIN
    FOR granted IN
        SELECT pair.variant, acl.grantee::regrole AS role
        FROM (VALUES ('overlane.fail', 'overlane.nack'), ('overlane.receive', 'overlane.receive_unordered'),
            ('overlane.receive', 'overlane.headers'), ('overlane.send', 'overlane.send_with_headers')) pair (name, variant)
        JOIN pg_proc p ON p.oid = pair.name::regproc, aclexplode(p.proacl) acl
        WHERE acl.grantee <> 0
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION %s TO %s', granted.variant, granted.role);
    END LOOP;
END $$;
