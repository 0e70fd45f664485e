-- Notices restores of the database and steps of the server's clock, and parks messages whose names the
-- database cannot store.

-- Where the node last knew the database to be complete.
CREATE TABLE overlane_node.origin (
    one boolean PRIMARY KEY DEFAULT true CHECK (one),
    database oid NOT NULL,
    -- The transaction that wrote this row. A dump keeps this column, but not the row's own xmin.
    writer text NOT NULL,
    -- A promotion and a point-in-time recovery start a new timeline.
    timeline text NOT NULL,
    -- The data files can be replaced only while the server is stopped.
    started timestamptz NOT NULL,
    -- Whether commits waited for a replica.
    replicated boolean NOT NULL
);

CREATE FUNCTION overlane_node.timeline() RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    RETURN left(pg_walfile_name(pg_current_wal_lsn()), 8);
EXCEPTION WHEN OTHERS THEN
    -- Some managed services hide the write-ahead log.
    RETURN '';
END $$;

-- How the database differs from its origin: 'copied', 'promoted', 'restarted', 'unknown', or not at all.
CREATE FUNCTION overlane_node.origin_change() RETURNS text LANGUAGE sql AS $$
    SELECT coalesce((
        SELECT CASE
            WHEN o.writer <> o.xmin::text OR o.database <> d.oid THEN 'copied'
            WHEN o.timeline <> overlane_node.timeline() THEN 'promoted'
            WHEN o.started <> pg_postmaster_start_time() THEN 'restarted'
            ELSE ''
        END FROM overlane_node.origin o, pg_database d WHERE d.datname = current_database()
    ), 'unknown')
$$;

CREATE FUNCTION overlane_node.set_origin(own_holder bigint) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    is_replicated boolean := current_setting('synchronous_standby_names') <> '';
BEGIN
    IF overlane_node.origin_change() = '' AND (SELECT replicated FROM overlane_node.origin) = is_replicated THEN
        RETURN;
    END IF;
    INSERT INTO overlane_node.origin (database, writer, timeline, started, replicated)
    SELECT d.oid, (pg_current_xact_id()::text::numeric % 4294967296)::text, overlane_node.timeline(),
        pg_postmaster_start_time(), is_replicated
    FROM pg_database d, overlane_node.lease l WHERE d.datname = current_database() AND l.holder = own_holder
    ON CONFLICT (one) DO UPDATE SET database = excluded.database, writer = excluded.writer,
        timeline = excluded.timeline, started = excluded.started, replicated = excluded.replicated;
END $$;

-- The clocks of the server and of the active node at one instant, in Unix milliseconds.
CREATE TABLE overlane_node.clocks (
    one boolean PRIMARY KEY DEFAULT true CHECK (one),
    server_ms bigint NOT NULL,
    node_ms bigint NOT NULL
);

-- Forward steps of the server's clock. A timestamp up to `stepped_from` was taken before the step.
CREATE TABLE overlane_node.clock_steps (
    number bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    stepped_from timestamptz NOT NULL,
    -- Later sends were made after the step, even if the clock has been set back since.
    last_ticket bigint NOT NULL,
    size interval NOT NULL
);

-- Called by the node when the server's clock is `ahead_ms` from `expected_ms`.
CREATE FUNCTION overlane_node.clock_stepped(expected_ms bigint, ahead_ms bigint) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    STEPS_MAX CONSTANT integer := 64;
BEGIN
    IF ahead_ms > 0 THEN
        INSERT INTO overlane_node.clock_steps (stepped_from, last_ticket, size)
        SELECT to_timestamp(expected_ms / 1000::float8), last_value, make_interval(secs => ahead_ms / 1000::float8)
        FROM overlane_node.sql_sends_ticket_seq;
        DELETE FROM overlane_node.clock_steps WHERE number <= (SELECT max(number) FROM overlane_node.clock_steps) - STEPS_MAX;
    ELSE
        -- A failed message would otherwise hold up its sender until the clock catches up. The extra
        -- second covers the error of the measurement.
        UPDATE overlane_node.sql_messages SET retry_at = retry_at + make_interval(secs => ahead_ms / 1000::float8 - 1)
        WHERE (namespace, lane, position) IN (
            SELECT namespace, lane, position FROM overlane_node.sql_messages WHERE retry_at > now() FOR UPDATE SKIP LOCKED);
    END IF;
END $$;

-- `latest_ms` bounds the present, in case the clock has stepped since the node last compared it.
DROP FUNCTION overlane_node.sql_pending;
CREATE FUNCTION overlane_node.sql_pending(skipped text[], max_count integer, max_bytes integer, latest_ms bigint)
RETURNS TABLE (ticket bigint, destination text, namespace text, file_name text, key text, body bytea, age_ms bigint, remaining_ms bigint,
    headers bytea)
LANGUAGE sql SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
    SELECT s.ticket, s.destination, s.namespace, s.file_name, coalesce(s.key, 'sql/' || s.nonce), s.body,
        (extract(epoch FROM unstepped.age) * 1000)::bigint,
        ceil(extract(epoch FROM s.expires_at - s.sent_at - unstepped.age) * 1000)::bigint, s.headers
    FROM (
        SELECT *, sum(octet_length(body)) OVER (ORDER BY ticket ROWS UNBOUNDED PRECEDING) - octet_length(body) AS bytes_before
        FROM overlane_node.sql_sends WHERE state = 'pending' AND CASE
            WHEN cardinality(skipped) = 0 OR NOT EXISTS (SELECT FROM overlane_node.sql_apps) THEN destination
            ELSE destination || encode(overlane_node.sql_app(namespace), 'hex')
        END <> ALL (skipped) ORDER BY ticket LIMIT max_count
    ) s, LATERAL (
        SELECT greatest('0', least(now(), to_timestamp(latest_ms / 1000::float8)) - s.sent_at - coalesce(sum(c.size), '0')) AS age
        FROM overlane_node.clock_steps c WHERE s.sent_at <= c.stepped_from AND s.ticket <= c.last_ticket
    ) unstepped
    WHERE s.bytes_before < max_bytes ORDER BY s.ticket
$$;

DROP FUNCTION overlane_node.sql_record;
CREATE FUNCTION overlane_node.sql_record(
    tickets bigint[], states text[], finals boolean[], ids text[], problems text[], latest_ms bigint
) RETURNS void
LANGUAGE plpgsql SET enable_seqscan = off SET enable_bitmapscan = off SET enable_hashjoin = off SET enable_mergejoin = off SET jit = off AS $$
DECLARE
    OUTCOMES_MAX CONSTANT bigint := 1000000;
    OUTCOMES_KEPT CONSTANT interval := '168 hours';
    -- At least as many as this call can add. A call without states only deletes.
    examined integer := CASE cardinality(tickets) WHEN 0 THEN 8192 ELSE cardinality(tickets) + 16 END;
    kept_from timestamptz := least(now(), to_timestamp(latest_ms / 1000::float8)) - OUTCOMES_KEPT;
    delivered bigint;
    failed bigint;
BEGIN
    UPDATE overlane_node.sql_sends s
    SET body = NULL, headers = NULL, state = u.state, message_id = u.id, problem = u.problem,
        ended = CASE WHEN u.state = 'delivered' THEN nextval('overlane_node.sql_delivered')
            WHEN u.final THEN nextval('overlane_node.sql_failed') END,
        ended_at = CASE WHEN u.final THEN now() END
    FROM unnest(tickets, states, finals, ids, problems) u (ticket, state, final, id, problem)
    WHERE s.ticket = u.ticket;
    PERFORM pg_notify('overlane_failed_sends', '') FROM unnest(states, finals) u (state, final)
    WHERE u.final AND u.state <> 'delivered' LIMIT 1;

    SELECT last_value INTO delivered FROM overlane_node.sql_delivered;
    SELECT last_value INTO failed FROM overlane_node.sql_failed;
    DELETE FROM overlane_node.sql_sends WHERE ticket = ANY (ARRAY(
        SELECT oldest.ticket FROM (
            (SELECT ticket, ended_at, delivered - ended AS newer FROM overlane_node.sql_sends
            WHERE state = 'delivered' ORDER BY ended LIMIT examined)
            UNION ALL
            (SELECT ticket, ended_at, failed - ended FROM overlane_node.sql_sends
            WHERE state <> 'delivered' AND ended IS NOT NULL ORDER BY ended LIMIT examined)
        ) oldest
        WHERE oldest.newer >= OUTCOMES_MAX OR (oldest.ended_at < kept_from AND oldest.ended_at < kept_from - (
            SELECT coalesce(sum(c.size), '0') FROM overlane_node.clock_steps c
            WHERE oldest.ended_at <= c.stepped_from AND oldest.ticket <= c.last_ticket))
    ));
END $$;

-- Called by the node: why the database cannot store this UTF-8 text, or NULL if it can.
CREATE FUNCTION overlane_node.sql_refusal(name bytea) RETURNS text LANGUAGE plpgsql STRICT AS $$
BEGIN
    PERFORM convert_from(name, 'UTF8');
    RETURN NULL;
EXCEPTION WHEN data_exception THEN
    RETURN SQLERRM;
END $$;

-- Called by the node: parks those messages of the batch that it has just appended that have a refusal.
CREATE FUNCTION overlane_node.sql_park(space integer, lanes bigint[], refusals text[]) RETURNS void
LANGUAGE sql AS $$
    WITH refused AS (
        DELETE FROM overlane_node.sql_messages m
        USING unnest(lanes, refusals) WITH ORDINALITY r (lane, refusal, number), overlane_node.sql_namespaces n
        WHERE r.refusal IS NOT NULL AND n.id = space
            AND (m.namespace, m.lane, m.position) = (space, r.lane, n.last_position - cardinality(lanes) + r.number)
        RETURNING m.namespace, m.lane, m.position, m.received_at, m.id, m.sender, m.body, m.headers, m.file_name,
            'the database cannot store the file name, which is now percent-encoded: ' || r.refusal
    ) INSERT INTO overlane_node.sql_parked (namespace, lane, position, received_at, id, sender, body, headers, file_name, error)
    SELECT * FROM refused
$$;

-- As in schema 3, but a key whose send never arrives passes to the repeat.
CREATE OR REPLACE FUNCTION overlane.send(
    destination text, body bytea, namespace text DEFAULT 'text', key text DEFAULT NULL,
    ttl interval DEFAULT '7 days', file_name text DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off
AS $$
#variable_conflict use_column
DECLARE
    target text := lower(btrim(send.destination, E' \t\r\n'));
    moment timestamptz := clock_timestamp();
    own_app bytea := overlane_node.sql_app(send.namespace);
    hash bytea;
    earlier bytea;
    never_arrives boolean;
    issued bigint;
BEGIN
    IF target = 'self' THEN
        SELECT encode(n.did, 'hex') INTO target FROM overlane_node.node n;
    END IF;
    PERFORM overlane_node.sql_check_send(target, send.body, send.namespace, send.key, send.ttl, send.file_name);
    IF send.key IS NOT NULL THEN
        hash := sha256(sha256(send.body) || convert_to(ARRAY[send.namespace, send.file_name]::text, 'UTF8'));
    END IF;
    LOOP
        INSERT INTO overlane_node.sql_sends (sent_at, expires_at, destination, namespace, file_name, key, content, body, app)
        VALUES (moment, moment + make_interval(secs => extract(epoch FROM send.ttl)), target, send.namespace,
            send.file_name, send.key, hash, send.body, own_app)
        ON CONFLICT (destination, key, app) WHERE key IS NOT NULL DO NOTHING
        RETURNING ticket INTO issued;
        IF FOUND THEN
            IF own_app <> '' AND EXISTS (
                SELECT FROM overlane_node.sql_congested c WHERE c.destination = target || encode(own_app, 'hex')
            ) THEN
                PERFORM overlane_node.sql_raise('configuration_limit_exceeded', 'delivery/outbox_full',
                    format('too many messages of the application of %L to %s are undelivered', send.namespace, target),
                    'Roll back and retry later. `overlane app list` shows why they wait.');
            END IF;
            PERFORM overlane_node.sql_check_room(CASE WHEN own_app = '' THEN target END, issued, octet_length(send.body));
            PERFORM pg_notify('overlane_sends', '');
            RETURN issued;
        END IF;
        SELECT s.ticket, s.content, s.state IN ('cancelled', 'expired', 'rejected') INTO issued, earlier, never_arrives
        FROM overlane_node.sql_sends s WHERE s.destination = target AND s.key = send.key AND s.app = own_app;
        -- The row may have been pruned between the two statements.
        CONTINUE WHEN NOT FOUND;
        EXIT WHEN earlier <> hash OR NOT never_arrives;
        UPDATE overlane_node.sql_sends s SET key = NULL WHERE s.ticket = issued;
    END LOOP;
    IF earlier <> hash THEN
        PERFORM overlane_node.sql_raise('invalid_parameter_value', 'delivery/key_reused',
            format('the idempotency key %L was already used for a different message to this destination', send.key),
            'Use a new key.');
    END IF;
    RETURN issued;
END $$;

-- No function resolves a name in a schema in which another role can create objects.
DO $$
DECLARE
    routine regprocedure;
BEGIN
    FOR routine IN
        SELECT oid FROM pg_proc WHERE pronamespace = 'overlane_node'::regnamespace AND pg_has_role(proowner, 'USAGE')
    LOOP
        EXECUTE format('ALTER ROUTINE %s SET search_path = pg_catalog, pg_temp', routine);
    END LOOP;
END $$;

REVOKE ALL ON ALL FUNCTIONS IN SCHEMA overlane_node FROM PUBLIC;
