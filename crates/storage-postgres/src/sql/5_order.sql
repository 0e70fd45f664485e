-- An ordered worker skips no message, unless the node has a limit of failures or somebody parks the message.

-- NULL if the node has no limit.
ALTER TABLE overlane_node.sql_namespaces ALTER failures_max DROP NOT NULL;

-- Returns the message's key once this transaction may change it, or NULLs if it no longer waits.
CREATE FUNCTION overlane_node.sql_reserve(message text) RETURNS overlane_node.sql_messages
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    ranges bigint[] := format('{%s}', current_setting('overlane.received', true));
    reserved overlane_node.sql_messages;
BEGIN
    IF message IS NULL OR message !~ '^[0-9a-f]{24}-[0-9]+$' THEN
        PERFORM overlane_node.sql_raise('invalid_parameter_value', 'delivery/bad_id',
            format('%L is not a message id', left(message, 64)), 'Use an id that overlane.receive returned.');
    END IF;
    FOR i IN 1 .. coalesce(array_length(ranges, 1), 0) LOOP
        SELECT m.namespace, m.lane, m.position INTO reserved.namespace, reserved.lane, reserved.position
        FROM overlane_node.sql_messages m
        WHERE m.namespace = ranges[i][1] AND m.lane = ranges[i][2] AND m.position BETWEEN ranges[i][3] AND ranges[i][4]
            AND m.id = message;
        IF FOUND THEN
            RETURN reserved;
        END IF;
    END LOOP;
    -- This transaction did not receive it, so it waits for the workers that hold its lane.
    SELECT m.namespace, m.lane, m.position INTO reserved.namespace, reserved.lane, reserved.position
    FROM overlane_node.sql_messages m WHERE m.id = message;
    PERFORM pg_advisory_xact_lock(hashint8extended(reserved.lane, reserved.namespace));
    RETURN reserved;
END $$;

-- Returns 'parked', or 'gone' if another worker has dealt with the message since.
CREATE FUNCTION overlane.park(id text, reason text DEFAULT NULL) RETURNS text
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    REASON_MAX_CHARS CONSTANT integer := 1000;
    parked overlane_node.sql_messages := overlane_node.sql_reserve(id);
BEGIN
    DELETE FROM overlane_node.sql_messages m
    WHERE (m.namespace, m.lane, m.position) = (parked.namespace, parked.lane, parked.position) RETURNING m.* INTO parked;
    IF NOT FOUND THEN
        RETURN 'gone';
    END IF;
    parked.error := coalesce(left(reason, REASON_MAX_CHARS), parked.error);
    INSERT INTO overlane_node.sql_parked SELECT parked.*;
    RETURN 'parked';
END $$;

-- Returns 'retrying' or 'parked', or 'gone' if another worker has dealt with the message since.
CREATE OR REPLACE FUNCTION overlane.nack(id text, delay interval DEFAULT NULL, reason text DEFAULT NULL) RETURNS text
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    REASON_MAX_CHARS CONSTANT integer := 1000;
    DELAY_MAX CONSTANT interval := '30 days';
    UNORDERED_FAILURES_MAX CONSTANT integer := 5;
    failed overlane_node.sql_messages;
    space overlane_node.sql_namespaces;
BEGIN
    IF delay NOT BETWEEN interval '0' AND DELAY_MAX THEN
        PERFORM overlane_node.sql_raise('invalid_parameter_value', 'sql/bad_argument',
            format('delay is %s', delay), 'Use 0 to 30 days.');
    END IF;
    failed := overlane_node.sql_reserve(nack.id);
    SELECT n.failures_max, n.retry_ms INTO space.failures_max, space.retry_ms
    FROM overlane_node.sql_namespaces n WHERE n.id = failed.namespace;
    UPDATE overlane_node.sql_messages m
    SET failures = m.failures + 1, error = coalesce(left(reason, REASON_MAX_CHARS), m.error),
        retry_at = clock_timestamp()
            + coalesce(delay, space.retry_ms * least(4 ^ least(m.failures, 3), 60) * interval '1 ms')
    WHERE (m.namespace, m.lane, m.position) = (failed.namespace, failed.lane, failed.position)
    RETURNING m.failures INTO failed.failures;
    IF NOT FOUND THEN
        RETURN 'gone';
    END IF;
    IF space.failures_max IS NULL AND failed.failures >= UNORDERED_FAILURES_MAX THEN
        -- Only an unordered worker holds a lane's lock in shared mode.
        SELECT UNORDERED_FAILURES_MAX INTO space.failures_max FROM pg_locks l
        WHERE l.pid = pg_backend_pid() AND l.locktype = 'advisory' AND l.mode = 'ShareLock' AND l.objsubid = 1
            AND (l.classid::bigint << 32) | l.objid::bigint = hashint8extended(failed.lane, failed.namespace);
    END IF;
    IF failed.failures >= space.failures_max THEN
        RETURN overlane.park(nack.id);
    END IF;
    RETURN 'retrying';
END $$;

REVOKE ALL ON FUNCTION overlane.park, overlane_node.sql_reserve FROM PUBLIC;

-- A role that may fail a message may park it.
DO $$
DECLARE
    allowed regrole;
BEGIN
    FOR allowed IN
        SELECT DISTINCT acl.grantee::regrole FROM pg_proc p, aclexplode(p.proacl) acl
        WHERE p.oid IN ('overlane.fail'::regproc, 'overlane.nack'::regproc) AND acl.grantee <> 0
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION overlane.park TO %s', allowed);
    END LOOP;
END $$;
