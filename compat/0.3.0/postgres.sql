-- PostgreSQL database dump
-- Dumped from database version 15.18 (Debian 15.18-0+deb12u1)
-- Dumped by pg_dump version 15.18 (Debian 15.18-0+deb12u1)

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

CREATE SCHEMA overlane;


CREATE SCHEMA overlane_node;


CREATE FUNCTION overlane.ack(id text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    PERFORM overlane.ack_all(ARRAY[id]);
END $$;


CREATE FUNCTION overlane.ack_all(ids text[]) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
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


CREATE FUNCTION overlane.backlog() RETURNS TABLE(namespace text, sender text, messages bigint, bytes bigint, next_id text, oldest timestamp with time zone)
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT n.name, m.sender, count(*), sum(octet_length(m.body)), (array_agg(m.id ORDER BY m.position))[1], min(m.received_at)
    FROM overlane_node.sql_messages m JOIN overlane_node.sql_namespaces n ON n.id = m.namespace
    GROUP BY n.name, m.sender ORDER BY min(m.received_at)
$$;


CREATE FUNCTION overlane.discard(id text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    PERFORM overlane_node.sql_unpark(id);
END $$;


CREATE FUNCTION overlane.fail(id text, error text DEFAULT NULL::text) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    RETURN overlane.nack(id, NULL, error);
END $$;


CREATE FUNCTION overlane.failed_sends(after bigint DEFAULT 0, max_count integer DEFAULT 100) RETURNS TABLE(number bigint, ticket bigint, destination text, key text, state text, message_id text, problem text, ended_at timestamp with time zone)
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT overlane_node.sql_check_count(max_count);
    SELECT s.ended, s.ticket, s.destination, s.key, s.state, s.message_id, s.problem, s.ended_at
    FROM overlane_node.sql_sends s
    WHERE s.state <> 'delivered' AND s.ended IS NOT NULL AND s.ended > coalesce(after, 0) ORDER BY s.ended LIMIT max_count
$$;


CREATE FUNCTION overlane.headers(id text) RETURNS jsonb
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $_$
DECLARE
    stored bytea := coalesce(
        (SELECT m.headers FROM overlane_node.sql_messages m WHERE m.id = $1 AND m.headers IS NOT NULL LIMIT 1),
        (SELECT p.headers FROM overlane_node.sql_parked p WHERE p.id = $1 LIMIT 1));
    lines text;
BEGIN
    BEGIN
        lines := convert_from(stored, 'UTF8');
    EXCEPTION WHEN data_exception THEN
        lines := encode(stored, 'escape');
    END;
    RETURN (SELECT coalesce(jsonb_object_agg(split_part(line, '=', 1), substr(line, strpos(line, '=') + 1)), '{}')
        FROM unnest(string_to_array(lines, E'\n')) line);
END $_$;


CREATE FUNCTION overlane.nack(id text, delay interval DEFAULT NULL::interval, reason text DEFAULT NULL::text) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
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
END $_$;


CREATE FUNCTION overlane.parked() RETURNS TABLE(id text, namespace text, sender text, body bytea, file_name text, received_at timestamp with time zone, failures integer, error text)
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT p.id, n.name, p.sender, p.body, p.file_name, p.received_at, p.failures, p.error
    FROM overlane_node.sql_parked p JOIN overlane_node.sql_namespaces n ON n.id = p.namespace
    ORDER BY n.name, p.position
$$;


CREATE FUNCTION overlane.receive(namespace text, max_count integer DEFAULT 100) RETURNS TABLE(id text, sender text, body bytea, file_name text, received_at timestamp with time zone, failures integer)
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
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


CREATE FUNCTION overlane.receive_unordered(namespace text, max_count integer DEFAULT 100) RETURNS TABLE(id text, sender text, body bytea, file_name text, received_at timestamp with time zone, failures integer)
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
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


CREATE FUNCTION overlane.retry(id text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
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


CREATE FUNCTION overlane.send(destination text, body bytea, namespace text DEFAULT 'text'::text, key text DEFAULT NULL::text, ttl interval DEFAULT '7 days'::interval, file_name text DEFAULT NULL::text) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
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


CREATE FUNCTION overlane.send_status(ticket bigint, OUT state text, OUT final boolean, OUT message_id text, OUT problem text) RETURNS record
    LANGUAGE plpgsql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    SELECT s.state, s.ended IS NOT NULL, s.message_id, s.problem INTO state, final, message_id, problem
    FROM overlane_node.sql_sends s WHERE s.ticket = send_status.ticket;
    IF NOT FOUND THEN
        PERFORM overlane_node.sql_raise('invalid_parameter_value', 'sql/unknown_ticket',
            format('no send has the ticket %s', coalesce(ticket::text, 'NULL')),
            'Its transaction has not committed, or its outcome is no longer kept.');
    END IF;
END $$;


CREATE FUNCTION overlane.send_text(destination text, body text, namespace text DEFAULT 'text'::text, key text DEFAULT NULL::text, ttl interval DEFAULT '7 days'::interval) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    RETURN overlane.send(destination, convert_to(body, 'UTF8'), namespace, key, ttl);
END $$;


CREATE FUNCTION overlane.send_with_headers(destination text, body bytea, headers jsonb, namespace text DEFAULT 'text'::text, key text DEFAULT NULL::text, ttl interval DEFAULT '7 days'::interval, file_name text DEFAULT NULL::text) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $_$
DECLARE
    HEADERS_MAX_BYTES CONSTANT integer := 1024;
    HEADER_OVERHEAD_BYTES CONSTANT integer := 8;
    given jsonb := coalesce(headers, '{}');
    is_valid boolean := jsonb_typeof(given) = 'object';
    lines bytea;
    hash bytea;
    issued bigint;
BEGIN
    IF is_valid THEN
        SELECT count(*) = 0 OR (
                bool_and(kind = 'string' AND name ~ '^[-!#$%&''*+.^_`|~0-9A-Za-z]+$' AND line !~ E'[\\x01-\\x1f\\x7f]')
                AND count(DISTINCT lower(name)) = count(*)
                AND sum(octet_length(convert_to(line, 'UTF8')) - 1 + HEADER_OVERHEAD_BYTES) <= HEADERS_MAX_BYTES),
            convert_to(string_agg(line, E'\n'), 'UTF8'),
            -- A program that retries starts a new span, so the trace context is not part of the content.
            sha256(convert_to(string_agg(line, E'\n' ORDER BY name) FILTER (WHERE lower(name) NOT IN ('traceparent', 'tracestate')), 'UTF8'))
        INTO is_valid, lines, hash
        FROM (SELECT h.key COLLATE "C" AS name, jsonb_typeof(h.value) AS kind, concat(h.key, '=', h.value #>> '{}') AS line
            FROM jsonb_each(given) h) header;
    END IF;
    IF NOT is_valid THEN
        PERFORM overlane_node.sql_raise('invalid_parameter_value', 'delivery/bad_header',
            format('%s are not valid headers', left(given::text, 80)),
            'Give an object of strings without control characters, with names as in HTTP, of 1 KiB in all.');
    END IF;
    issued := overlane.send(destination, body, namespace, key, ttl, file_name);
    -- A repeat draws a number too, but returns the earlier one.
    IF issued = currval('overlane_node.sql_sends_ticket_seq') THEN
        UPDATE overlane_node.sql_sends s SET headers = lines, headers_hash = hash WHERE s.ticket = issued;
    ELSIF hash IS DISTINCT FROM (SELECT s.headers_hash FROM overlane_node.sql_sends s WHERE s.ticket = issued) THEN
        PERFORM overlane_node.sql_raise('invalid_parameter_value', 'delivery/key_reused',
            format('the idempotency key %L was already used with other headers', key), 'Use a new key.');
    END IF;
    RETURN issued;
END $_$;


CREATE FUNCTION overlane_node.acquire(new_holder bigint, new_name text, ttl_ms bigint) RETURNS bigint
    LANGUAGE plpgsql
    SET lock_timeout TO '2s'
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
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


CREATE FUNCTION overlane_node.clock_stepped(expected_ms bigint, ahead_ms bigint) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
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


CREATE FUNCTION overlane_node.end_sessions(pattern text) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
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


CREATE FUNCTION overlane_node.fence(writer text, own_token bigint) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    UPDATE overlane_node.writers SET commits = commits + 1
    WHERE name = writer AND token = own_token AND current_setting('fsync') = 'on';
    IF NOT FOUND THEN
        PERFORM overlane_node.require_fsync();
        RAISE 'another process has taken over' USING ERRCODE = 'OV001';
    END IF;
END $$;


CREATE FUNCTION overlane_node.open_writer(own_holder bigint, writer text, new_token bigint) RETURNS bigint
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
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


CREATE FUNCTION overlane_node.origin_change() RETURNS text
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT coalesce((
        SELECT CASE
            WHEN o.writer <> o.xmin::text OR o.database <> d.oid THEN 'copied'
            WHEN o.timeline <> overlane_node.timeline() THEN 'promoted'
            WHEN o.started <> pg_postmaster_start_time() THEN 'restarted'
            ELSE ''
        END FROM overlane_node.origin o, pg_database d WHERE d.datname = current_database()
    ), 'unknown')
$$;


CREATE FUNCTION overlane_node.renew(own_holder bigint, ttl_ms bigint) RETURNS boolean
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    PERFORM set_config('synchronous_commit', 'off', true);
    UPDATE overlane_node.lease
    SET expires = clock_timestamp() + ttl_ms * interval '1 millisecond'
    WHERE holder = own_holder;
    RETURN FOUND;
END $$;


CREATE FUNCTION overlane_node.require_fsync() RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    IF current_setting('fsync') = 'off' THEN
        RAISE 'fsync is off' USING ERRCODE = 'OV002';
    END IF;
END $$;


CREATE FUNCTION overlane_node.set_origin(own_holder bigint) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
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


CREATE FUNCTION overlane_node.sql_app(namespace text) RETURNS bytea
    LANGUAGE plpgsql STABLE
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    RETURN coalesce((SELECT a.name FROM overlane_node.sql_apps a
        WHERE position(a.name || '.'::bytea IN convert_to(namespace || '.', 'UTF8')) = 1 LIMIT 1), '');
END $$;


CREATE FUNCTION overlane_node.sql_append(space integer, ids text[], senders text[], lanes bigint[], received_ms bigint[], file_names text[], bodies bytea[], header_lines bytea[] DEFAULT NULL::bytea[]) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    target text;
    base bigint;
BEGIN
    UPDATE overlane_node.sql_namespaces SET moved = ids, last_position = last_position + cardinality(ids)
    WHERE id = space
    RETURNING name, last_position - cardinality(ids) INTO STRICT target, base;
    INSERT INTO overlane_node.sql_messages (namespace, lane, position, received_at, id, sender, file_name, body, headers)
    SELECT space, unnest(lanes), generate_series(base + 1, base + cardinality(ids)),
        to_timestamp(unnest(received_ms) / 1000::float8), unnest(ids), unnest(senders), unnest(file_names), unnest(bodies),
        unnest(header_lines);
    PERFORM pg_notify('overlane', target);
END $$;


CREATE FUNCTION overlane_node.sql_check_count(count integer) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    BATCH_MAX CONSTANT integer := 8192;
BEGIN
    IF count IS NULL OR count NOT BETWEEN 1 AND BATCH_MAX THEN
        PERFORM overlane_node.sql_raise('invalid_parameter_value', 'sql/bad_argument',
            format('max_count is %s', coalesce(count::text, 'NULL')), format('Use 1 to %s.', BATCH_MAX));
    END IF;
END $$;


CREATE FUNCTION overlane_node.sql_check_room(target text, new_ticket bigint, bytes integer) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    PENDING_MAX_BYTES CONSTANT bigint := 256 << 20;
    ROW_BYTES CONSTANT integer := 4096;
    SAMPLE CONSTANT integer := 512;
    SAMPLED_MAX_BYTES CONSTANT integer := 64 << 10;
    was_full boolean := (SELECT last_value = 1 FROM overlane_node.sql_sends_full);
    is_full boolean := false;
BEGIN
    IF EXISTS (SELECT FROM overlane_node.sql_congested c WHERE c.destination = target) THEN
        PERFORM overlane_node.sql_raise('configuration_limit_exceeded', 'delivery/outbox_full',
            format('too many messages to %s are undelivered', target),
            'Roll back and retry later. `overlane outbox list` shows why they wait.');
    END IF;
    IF was_full OR new_ticket % SAMPLE = 0 OR bytes > SAMPLED_MAX_BYTES THEN
        SELECT sum(ROW_BYTES + octet_length(s.body)) > PENDING_MAX_BYTES INTO is_full
        FROM overlane_node.sql_sends s WHERE s.state = 'pending';
    END IF;
    IF is_full <> was_full THEN
        PERFORM setval('overlane_node.sql_sends_full', is_full::integer);
    END IF;
    IF is_full THEN
        PERFORM overlane_node.sql_raise('configuration_limit_exceeded', 'sql/sends_full',
            'too many sends wait for the node to put them in its outbox',
            'Roll back and retry later, with fewer sends in one transaction. Check that a node is active.');
    END IF;
END $$;


CREATE FUNCTION overlane_node.sql_check_send(destination text, body bytea, namespace text, key text, ttl interval, file_name text) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
DECLARE
    BODY_MAX_BYTES CONSTANT integer := 60000000;
    NAMESPACE_MAX_BYTES CONSTANT integer := 64;
    KEY_MAX_BYTES CONSTANT integer := 256;
    FILE_NAME_MAX_BYTES CONSTANT integer := 255;
    TTL_MAX CONSTANT interval := '30 days';
    wrong text[];
BEGIN
    wrong := CASE
        WHEN destination IS NULL OR body IS NULL OR namespace IS NULL OR ttl IS NULL THEN
            ARRAY['sql/bad_argument', 'destination, body, namespace or ttl is NULL', 'Give a value, or omit namespace and ttl.']
        WHEN length(destination) <> 40 OR destination ~ '[^0-9a-f]' THEN
            ARRAY['sql/bad_argument', format('the destination %L is not a DID', left(destination, 64)),
                'Use the 40 hexadecimal digits that `overlane contact list --json` or overlane.receive shows.']
        WHEN EXISTS (SELECT FROM overlane_node.node n WHERE n.state = 'moved') THEN
            ARRAY['postgres/moved', 'the node has moved out of this database, so nothing would send the message',
                'Send through the node''s HTTP API, or run `overlane store migrate --to postgres`.']
        WHEN octet_length(body) > BODY_MAX_BYTES THEN
            ARRAY['delivery/too_large', format('the body has %s bytes and the limit is %s', octet_length(body), BODY_MAX_BYTES),
                'Share it as a file instead.']
        WHEN octet_length(convert_to(namespace, 'UTF8')) > NAMESPACE_MAX_BYTES THEN
            ARRAY['delivery/bad_namespace', format('the namespace is longer than %s bytes', NAMESPACE_MAX_BYTES), 'Choose a shorter one.']
        WHEN namespace = 'sealed' OR starts_with(namespace, 'overlane/') THEN
            ARRAY['send/reserved_namespace', '"sealed" and namespaces that start with "overlane/" are reserved', 'Choose another.']
        WHEN octet_length(convert_to(key, 'UTF8')) NOT BETWEEN 1 AND KEY_MAX_BYTES THEN
            ARRAY['delivery/bad_key', format('an idempotency key must have 1 to %s bytes', KEY_MAX_BYTES), 'Use NULL for no key.']
        WHEN ttl NOT BETWEEN '1 ms' AND TTL_MAX THEN
            ARRAY['delivery/bad_ttl', format('the time to live is %s', ttl), 'Use 1 millisecond to 30 days.']
        WHEN octet_length(convert_to(file_name, 'UTF8')) > FILE_NAME_MAX_BYTES OR file_name IN ('', '.', '..') OR strpos(file_name, '/') > 0 THEN
            ARRAY['delivery/bad_file_name', format('%L is not a file name', left(file_name, 64)),
                format('Use one path component of 1 to %s bytes.', FILE_NAME_MAX_BYTES)]
    END;
    IF wrong IS NOT NULL THEN
        PERFORM overlane_node.sql_raise('invalid_parameter_value', wrong[1], wrong[2], wrong[3]);
    END IF;
END $$;


CREATE FUNCTION overlane_node.sql_park(space integer, lanes bigint[], refusals text[]) RETURNS void
    LANGUAGE sql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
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


CREATE FUNCTION overlane_node.sql_pending(skipped text[], max_count integer, max_bytes integer, latest_ms bigint) RETURNS TABLE(ticket bigint, destination text, namespace text, file_name text, key text, body bytea, age_ms bigint, remaining_ms bigint, headers bytea)
    LANGUAGE sql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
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


CREATE FUNCTION overlane_node.sql_raise(state text, code text, cause text, remedy text) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    RAISE EXCEPTION USING ERRCODE = state, MESSAGE = format('%s: %s', code, cause), HINT = remedy;
END $$;


CREATE FUNCTION overlane_node.sql_record(tickets bigint[], states text[], finals boolean[], ids text[], problems text[], latest_ms bigint) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET jit TO 'off'
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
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


CREATE FUNCTION overlane_node.sql_refusal(name bytea) RETURNS text
    LANGUAGE plpgsql STRICT
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    PERFORM convert_from(name, 'UTF8');
    RETURN NULL;
EXCEPTION WHEN data_exception THEN
    RETURN SQLERRM;
END $$;


CREATE FUNCTION overlane_node.sql_route(names text[], failures integer) RETURNS void
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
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


SET default_tablespace = '';

SET default_table_access_method = heap;

CREATE TABLE overlane_node.sql_parked (
    namespace integer NOT NULL,
    failures integer DEFAULT 0 NOT NULL,
    lane bigint NOT NULL,
    "position" bigint NOT NULL,
    received_at timestamp with time zone NOT NULL,
    id text NOT NULL COLLATE pg_catalog."C",
    sender text NOT NULL COLLATE pg_catalog."C",
    body bytea NOT NULL,
    file_name text,
    retry_at timestamp with time zone,
    error text,
    headers bytea
);


CREATE FUNCTION overlane_node.sql_unpark(message text) RETURNS overlane_node.sql_parked
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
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


CREATE FUNCTION overlane_node.timeline() RETURNS text
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    RETURN left(pg_walfile_name(pg_current_wal_lsn()), 8);
EXCEPTION WHEN OTHERS THEN
    -- Some managed services hide the write-ahead log.
    RETURN '';
END $$;


CREATE TABLE overlane_node.clock_steps (
    number bigint NOT NULL,
    stepped_from timestamp with time zone NOT NULL,
    last_ticket bigint NOT NULL,
    size interval NOT NULL
);


ALTER TABLE overlane_node.clock_steps ALTER COLUMN number ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME overlane_node.clock_steps_number_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


CREATE TABLE overlane_node.clocks (
    one boolean DEFAULT true NOT NULL,
    server_ms bigint NOT NULL,
    node_ms bigint NOT NULL,
    CONSTRAINT clocks_one_check CHECK (one)
);


CREATE TABLE overlane_node.documents (
    key bytea NOT NULL,
    value bytea NOT NULL,
    checksum bigint NOT NULL
)
WITH (fillfactor='70', toast_tuple_target='8160');
ALTER TABLE ONLY overlane_node.documents ALTER COLUMN value SET STORAGE EXTERNAL;


CREATE TABLE overlane_node.groups_entries (
    log bytea NOT NULL,
    seq bytea NOT NULL,
    id bytea NOT NULL,
    entry bytea NOT NULL,
    entry_checksum bigint NOT NULL,
    envelope bytea NOT NULL,
    envelope_checksum bigint NOT NULL
);
ALTER TABLE ONLY overlane_node.groups_entries ALTER COLUMN envelope SET STORAGE EXTERNAL;


CREATE TABLE overlane_node.groups_rows (
    key bytea NOT NULL,
    value bytea NOT NULL,
    checksum bigint NOT NULL
)
WITH (fillfactor='70', toast_tuple_target='8160');
ALTER TABLE ONLY overlane_node.groups_rows ALTER COLUMN value SET STORAGE EXTERNAL;


CREATE TABLE overlane_node.lease (
    one boolean DEFAULT true NOT NULL,
    holder bigint NOT NULL,
    name text NOT NULL,
    term bigint NOT NULL,
    expires timestamp with time zone NOT NULL,
    CONSTRAINT lease_one_check CHECK (one)
);


CREATE TABLE overlane_node.mail_entries (
    log bytea NOT NULL,
    seq bytea NOT NULL,
    id bytea NOT NULL,
    entry bytea NOT NULL,
    entry_checksum bigint NOT NULL,
    envelope bytea NOT NULL,
    envelope_checksum bigint NOT NULL
);
ALTER TABLE ONLY overlane_node.mail_entries ALTER COLUMN envelope SET STORAGE EXTERNAL;


CREATE TABLE overlane_node.mail_rows (
    key bytea NOT NULL,
    value bytea NOT NULL,
    checksum bigint NOT NULL
)
WITH (fillfactor='70', toast_tuple_target='8160');
ALTER TABLE ONLY overlane_node.mail_rows ALTER COLUMN value SET STORAGE EXTERNAL;


CREATE TABLE overlane_node.node (
    one boolean DEFAULT true NOT NULL,
    version integer NOT NULL,
    id bigint NOT NULL,
    did bytea NOT NULL,
    network bigint NOT NULL,
    state text DEFAULT 'serving'::text NOT NULL,
    state_note text DEFAULT ''::text NOT NULL,
    recovered_ms bigint DEFAULT 0 NOT NULL,
    CONSTRAINT node_one_check CHECK (one)
);


CREATE TABLE overlane_node.origin (
    one boolean DEFAULT true NOT NULL,
    database oid NOT NULL,
    writer text NOT NULL,
    timeline text NOT NULL,
    started timestamp with time zone NOT NULL,
    replicated boolean NOT NULL,
    CONSTRAINT origin_one_check CHECK (one)
);


CREATE TABLE overlane_node.queues (
    key bytea NOT NULL,
    value bytea NOT NULL,
    checksum bigint NOT NULL
)
WITH (fillfactor='70', toast_tuple_target='8160');
ALTER TABLE ONLY overlane_node.queues ALTER COLUMN value SET STORAGE EXTERNAL;


CREATE TABLE overlane_node.refs (
    key bytea NOT NULL,
    value bytea NOT NULL,
    checksum bigint NOT NULL
)
WITH (fillfactor='70', toast_tuple_target='8160');
ALTER TABLE ONLY overlane_node.refs ALTER COLUMN value SET STORAGE EXTERNAL;


CREATE TABLE overlane_node.replay (
    key bytea NOT NULL,
    value bytea NOT NULL,
    checksum bigint NOT NULL
)
WITH (fillfactor='70', toast_tuple_target='8160');
ALTER TABLE ONLY overlane_node.replay ALTER COLUMN value SET STORAGE EXTERNAL;


CREATE TABLE overlane_node.replay_cleared (
    key bytea NOT NULL,
    value bytea,
    cleared_at timestamp with time zone DEFAULT now() NOT NULL
);


CREATE TABLE overlane_node.replay_names (
    key bytea NOT NULL
);


CREATE TABLE overlane_node.sql_apps (
    name bytea NOT NULL
);


CREATE TABLE overlane_node.sql_congested (
    destination text NOT NULL COLLATE pg_catalog."C"
);


CREATE SEQUENCE overlane_node.sql_delivered
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;


CREATE SEQUENCE overlane_node.sql_failed
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;


CREATE TABLE overlane_node.sql_messages (
    namespace integer NOT NULL,
    failures integer DEFAULT 0 NOT NULL,
    lane bigint NOT NULL,
    "position" bigint NOT NULL,
    received_at timestamp with time zone NOT NULL,
    id text NOT NULL COLLATE pg_catalog."C",
    sender text NOT NULL COLLATE pg_catalog."C",
    body bytea NOT NULL,
    file_name text,
    retry_at timestamp with time zone,
    error text,
    headers bytea
);


CREATE TABLE overlane_node.sql_namespaces (
    id integer NOT NULL,
    name text NOT NULL,
    routed boolean NOT NULL,
    failures_max integer NOT NULL,
    last_position bigint DEFAULT 0 NOT NULL,
    moved text[] DEFAULT '{}'::text[] NOT NULL,
    retry_ms bigint DEFAULT 1000 NOT NULL
);
ALTER TABLE ONLY overlane_node.sql_namespaces ALTER COLUMN moved SET STORAGE EXTERNAL;


ALTER TABLE overlane_node.sql_namespaces ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME overlane_node.sql_namespaces_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


CREATE TABLE overlane_node.sql_sends (
    ticket bigint NOT NULL,
    sent_at timestamp with time zone NOT NULL,
    expires_at timestamp with time zone NOT NULL,
    destination text NOT NULL COLLATE pg_catalog."C",
    namespace text NOT NULL,
    file_name text,
    key text COLLATE pg_catalog."C",
    content bytea,
    nonce uuid DEFAULT gen_random_uuid() NOT NULL,
    body bytea,
    state text DEFAULT 'pending'::text NOT NULL,
    message_id text,
    problem text,
    ended bigint,
    ended_at timestamp with time zone,
    app bytea DEFAULT '\x'::bytea NOT NULL,
    headers bytea,
    headers_hash bytea
)
WITH (autovacuum_vacuum_scale_factor='0.02');


CREATE SEQUENCE overlane_node.sql_sends_full
    START WITH 0
    INCREMENT BY 1
    MINVALUE 0
    MAXVALUE 1
    CACHE 1;


ALTER TABLE overlane_node.sql_sends ALTER COLUMN ticket ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME overlane_node.sql_sends_ticket_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


CREATE SEQUENCE overlane_node.sql_turn_1
    START WITH 0
    INCREMENT BY 1
    MINVALUE 0
    NO MAXVALUE
    CACHE 1;


CREATE TABLE overlane_node.writers (
    name text NOT NULL,
    token bigint,
    commits bigint DEFAULT 0 NOT NULL
);


INSERT INTO overlane_node.clocks VALUES (true, 1798372430071, 1767225604070);


INSERT INTO overlane_node.documents VALUES ('\x6e65696768626f757273', '\x818254c1b5b720f55a503eba728ddb68060e8ffb5e95466f3132372e302e302e313a3134343532', -284549638541040298);
INSERT INTO overlane_node.documents VALUES ('\x636f6e74616374732e6a736f6e', '\x7b0a20202276657273696f6e223a20312c0a202022636f6e7461637473223a205b0a202020207b0a20202020202022646964223a202263316235623732306635356135303365626137323864646236383036306538666662356539353436222c0a202020202020226e616d65223a2022636c69656e74222c0a202020202020226469645f6b6579223a20226469643a6b65793a7a364d6b6e765273615333595751323448797a346266503778534455444e424245476242697477565741746a71503256222c0a20202020202022626c6f636b6564223a2066616c73650a202020207d0a20205d0a7d0a', -5132791494629419612);
INSERT INTO overlane_node.documents VALUES ('\x6461696c792e6b657973', '\x6f7665726c616e65206b657920310a8258498702000000505e9b5df1fb67af9163743ca093d052514c6bd8661178788296cdb4924a582408011220e5eb1746393100914485e1b109b025191921994044edfd82f64f1b05e2293f1f5901c3049c24fa26c68fdebacd0bac31275ec718e66baa1e25f4f4f2e9b6567e8bd3ca53f9c5f4721996860507547e666aa77f65898370a15debae710220f780c1323030edc1a06d9642f11a0f1c39427e3b4b44caa5e4f1d41c68de403187e2da50bb01a0991e525787a062f44ffee603d351e109b9d63288abeaa9b0a6149b83153cd18e5d2c2ae45ef002a38be2843783512dae9d3457c2f49ccaa3a427ca5ba98413d53332a51bb209fa393f4078151fb02a25f24bd28c606fce3a5ed9b1a974bb7d7b25b04155117a3fc70adfb7c5aaccd4e0b88b3c2a311180329ecb96fe6ff83aa9778297bbe89dbaa08cbe087bb184ec733f38f3bd9c6c1d987c57b97fbd1ef15974023bd5e0ce05aa7ebbfdd3eb86b064760636c75bb8fd3c35c68b3cd3fea1606d8daa1ab765e9591b82f6514932693b7c50e16aa62bd00f4466d5fe0acd6db253af3d7dee3a6761a589a5f5cec8d8a1b1afddf3f7d3f9415e5eff3b89c292479fb6acbedfed96e7f40672b96e6510e9de6b842f7f17e059f731b38c48cd61087bdcdc9dae5dce8929f7a7a839c5d5ea246a12c27393bdd654e9e51406d6dfec78065007da5d0b22c7d33af52425eabb0ceb68a2e5e1aa0183caa12d3b150b3a62', -1424860760435950045);


INSERT INTO overlane_node.groups_entries VALUES ('\xb1ebdcc168b73496fb1bfd1564b8000d8e7726db074c49a2b59ce2872bee14e5', '\x0000000000000001', '\x793ea5d678e66db0bb5b334014cc471db7f437cd8bae6afba3c3e9b43fd40950', '\x865820793ea5d678e66db0bb5b334014cc471db7f437cd8bae6afba3c3e9b43fd40950547777d9daf718ecf5e8d3f2600c9520d1c3557d1d001b0000019b76dac7971bffffffffffffffff19017e', 747997048809904612, '\x85845820b1ebdcc168b73496fb1bfd1564b8000d8e7726db074c49a2b59ce2872bee14e5015818b2f1a61bf2f30fd35c81fd4aa0f1746d83b5c068fbeb02f7563b8d1a36944d12a0dc71c67a9befd31cdf17b9fe4b781b0000019b76dac797008758205c24f970ba207935b2719047d4aaeec2f3aeaf52bb1a93f9cf046111591946a9582408011220e5eb1746393100914485e1b109b025191921994044edfd82f64f1b05e2293f1f011b0000019b76dab54b1a9a7ec800584002438e1fdef7a3399ba84b679db78a3e2c506c1f142e1a174177c47f416fab7d6671cc2dc5ba89118ffa9e241bd1c19964ade1aefaeb660c2b9cfe80505a1c035840864eb552f14ddc003da0480a217b6b2f0881c004d0e93343a16a7f4a1305788721465d3bf017e273e82371e0d7602299936538b7f83fadc5f6ddf91b20f7400f58403f3f37e42b394b3fd8b31e2632e3e9db2c352d525ecd87307443ffe1159fedf782a316537a39c7355989dd5bd94e67c8b1f077d2da61ab73b634044fd538f109', 9160295261133530602);


INSERT INTO overlane_node.groups_rows VALUES ('\x90b1ebdcc168b73496fb1bfd1564b8000d8e7726db074c49a2b59ce2872bee14e5', '\x85647465616d547777d9daf718ecf5e8d3f2600c9520d1c3557d1d00805901c98585506f84246d22ae592fe3d0ce210ad15f8a01018182547777d9daf718ecf5e8d3f2600c9520d1c3557d1d5855825820a682b7c7056d4a2ab02dab6e0a0b08dc10e46c5279da76bc4580439d965edc3d5830ed7f5d880719a407168b87712cc4162c51c872d9aaa9b6305eda4bd9fa504752afc3cc2e969374e1d348c58c804d21b081547777d9daf718ecf5e8d3f2600c9520d1c3557d1d1b0000019b76dac6a31b0000000757b12c008758205c24f970ba207935b2719047d4aaeec2f3aeaf52bb1a93f9cf046111591946a9582408011220e5eb1746393100914485e1b109b025191921994044edfd82f64f1b05e2293f1f011b0000019b76dab54b1a9a7ec800584002438e1fdef7a3399ba84b679db78a3e2c506c1f142e1a174177c47f416fab7d6671cc2dc5ba89118ffa9e241bd1c19964ade1aefaeb660c2b9cfe80505a1c035840864eb552f14ddc003da0480a217b6b2f0881c004d0e93343a16a7f4a1305788721465d3bf017e273e82371e0d7602299936538b7f83fadc5f6ddf91b20f7400f584040cdf0d94a16e718f5273364617705a65450e687d4d9ae85010a38eca20acec645b0b5c29b4e077e436859a5d90f4eac3cd7f77e886b4cb1c468659e9d29b004', -1902983188774752274);
INSERT INTO overlane_node.groups_rows VALUES ('\x91b1ebdcc168b73496fb1bfd1564b8000d8e7726db074c49a2b59ce2872bee14e50000000000000001', '\x825820a682b7c7056d4a2ab02dab6e0a0b08dc10e46c5279da76bc4580439d965edc3d5830ed7f5d880719a407168b87712cc4162c51c872d9aaa9b6305eda4bd9fa504752afc3cc2e969374e1d348c58c804d21b0', 7043997395896679589);
INSERT INTO overlane_node.groups_rows VALUES ('\x92b1ebdcc168b73496fb1bfd1564b8000d8e7726db074c49a2b59ce2872bee14e57777d9daf718ecf5e8d3f2600c9520d1c3557d1d', '\x48007f9387bae71f8f102c2f30295849970e4e1e54d73ff2992edc2794387a68', 3950922586975663044);
INSERT INTO overlane_node.groups_rows VALUES ('\x9bb1ebdcc168b73496fb1bfd1564b8000d8e7726db074c49a2b59ce2872bee14e5', '\x82018185825820b1ebdcc168b73496fb1bfd1564b8000d8e7726db074c49a2b59ce2872bee14e5583b86010101008184547777d9daf718ecf5e8d3f2600c9520d1c3557d1d001b0000019b76dac6a31b0000019b76dac6a4818201482ae90411a181003d1b0000019b76dac6a31b0000000757b12c008758205c24f970ba207935b2719047d4aaeec2f3aeaf52bb1a93f9cf046111591946a9582408011220e5eb1746393100914485e1b109b025191921994044edfd82f64f1b05e2293f1f011b0000019b76dab54b1a9a7ec800584002438e1fdef7a3399ba84b679db78a3e2c506c1f142e1a174177c47f416fab7d6671cc2dc5ba89118ffa9e241bd1c19964ade1aefaeb660c2b9cfe80505a1c035840864eb552f14ddc003da0480a217b6b2f0881c004d0e93343a16a7f4a1305788721465d3bf017e273e82371e0d7602299936538b7f83fadc5f6ddf91b20f7400f5840d00a3c78e840ad70d1c1326a298ddfe530af8ce3ffc0c9cc369a8c3c33b5bb5a7d323d773df0b864b84c6450731682924da1c6b9029473c73887b0d53041d308', 4893259344171657512);
INSERT INTO overlane_node.groups_rows VALUES ('\x41b1ebdcc168b73496fb1bfd1564b8000d8e7726db074c49a2b59ce2872bee14e57777d9daf718ecf5e8d3f2600c9520d1c3557d1d', '\x820119017e', 3510598029463864807);
INSERT INTO overlane_node.groups_rows VALUES ('\x48b1ebdcc168b73496fb1bfd1564b8000d8e7726db074c49a2b59ce2872bee14e5', '\x84f60201820119017e', -6917166663382060082);
INSERT INTO overlane_node.groups_rows VALUES ('\x54', '\x88011b0000019b76dac7a61b0000019b76dac7a600f400001bffffffffffffffff', 4902565298836169924);


INSERT INTO overlane_node.lease VALUES (true, 6485500374165718168, 'process 26164 on vm', 1, '2026-12-27 11:54:15.083275+00');


INSERT INTO overlane_node.mail_entries VALUES ('\x014fe0e32db9dbf978cd32e5605c9beb6071098b8958341f50fca173a4a63dce', '\x0000000000000001', '\x43f44de7fa58d4d4a6a210eacf787a2ebb429c6375657781b41a9dbfe2a17e0c', '\x86582043f44de7fa58d4d4a6a210eacf787a2ebb429c6375657781b41a9dbfe2a17e0c547777d9daf718ecf5e8d3f2600c9520d1c3557d1d1afffffffe1b0000019b76db144f1b0000019b7c017037190486', 1894118650117706848, '\x82838554c1b5b720f55a503eba728ddb68060e8ffb5e954650f8d228362df5d49fba5f999edc713fdc1b19b76dac8990000858778303667365616c6564586c825820ed18a9d02cf054ba78275a1696d07b5d9e3d3a593e36daee713447618d0ff2685847c36b1fdaef41aeb33f3f0f84579c947f810d8c1a56dcd4589de6e044103938c7d7be33f10b31ef00afcb2503bdfddb4a638b3615dd3d72546b3b6b17608875fb5a1f277fb23ebb8482008758205c24f970ba207935b2719047d4aaeec2f3aeaf52bb1a93f9cf046111591946a9582408011220e5eb1746393100914485e1b109b025191921994044edfd82f64f1b05e2293f1f011b0000019b76dab54b1a9a7ec800584002438e1fdef7a3399ba84b679db78a3e2c506c1f142e1a174177c47f416fab7d6671cc2dc5ba89118ffa9e241bd1c19964ade1aefaeb660c2b9cfe80505a1c035840864eb552f14ddc003da0480a217b6b2f0881c004d0e93343a16a7f4a1305788721465d3bf017e273e82371e0d7602299936538b7f83fadc5f6ddf91b20f7400f1b0000019b76db14371a000927c05840d03417faf25cf1de02f752cd394bef715903f7fe3d76dd58fad14fa9e5a2bb1dd80725be1c9f24eeaaa36d078129a1642d71a18f7bc2c1f53eb4f77cc6577a0a8554c1b5b720f55a503eba728ddb68060e8ffb5e954654c1b5b720f55a503eba728ddb68060e8ffb5e954601f4f68482008758205c24f970ba207935b2719047d4aaeec2f3aeaf52bb1a93f9cf046111591946a9582408011220e5eb1746393100914485e1b109b025191921994044edfd82f64f1b05e2293f1f011b0000019b76dab54b1a9a7ec800584002438e1fdef7a3399ba84b679db78a3e2c506c1f142e1a174177c47f416fab7d6671cc2dc5ba89118ffa9e241bd1c19964ade1aefaeb660c2b9cfe80505a1c035840864eb552f14ddc003da0480a217b6b2f0881c004d0e93343a16a7f4a1305788721465d3bf017e273e82371e0d7602299936538b7f83fadc5f6ddf91b20f7400f1b0000019b76db14371a000927c058403463acc23fb5aa19d8209c304d6b18d9f8100278ba38573d4617abb45bfaee7ae2d65237c4a80b19a02a2954d72b8068f6d0a00b4239c119332a07ddec8dc30d85582043f44de7fa58d4d4a6a210eacf787a2ebb429c6375657781b41a9dbfe2a17e0c1b0000019b76db14371a05265c008758205c24f970ba207935b2719047d4aaeec2f3aeaf52bb1a93f9cf046111591946a9582408011220e5eb1746393100914485e1b109b025191921994044edfd82f64f1b05e2293f1f011b0000019b76dab54b1a9a7ec800584002438e1fdef7a3399ba84b679db78a3e2c506c1f142e1a174177c47f416fab7d6671cc2dc5ba89118ffa9e241bd1c19964ade1aefaeb660c2b9cfe80505a1c035840864eb552f14ddc003da0480a217b6b2f0881c004d0e93343a16a7f4a1305788721465d3bf017e273e82371e0d7602299936538b7f83fadc5f6ddf91b20f7400f5840c8d2948aba29eec00e4f03369d887294af682b3c373bef284508199da76b86000d275e68c6caa1e3ebb10c3de66fa4efba3dcb8fb4b32ffba6f106bad633250b', 1485223435427562600);


INSERT INTO overlane_node.mail_rows VALUES ('\x41014fe0e32db9dbf978cd32e5605c9beb6071098b8958341f50fca173a4a63dce7777d9daf718ecf5e8d3f2600c9520d1c3557d1d', '\x8201190486', -3413268492021841109);
INSERT INTO overlane_node.mail_rows VALUES ('\x48014fe0e32db9dbf978cd32e5605c9beb6071098b8958341f50fca173a4a63dce', '\x84f602018201190486', 335562541588978987);
INSERT INTO overlane_node.mail_rows VALUES ('\x53fffffffe', '\x0000000000000486', -5568153149068129135);
INSERT INTO overlane_node.mail_rows VALUES ('\x80014fe0e32db9dbf978cd32e5605c9beb6071098b8958341f50fca173a4a63dce', '\xc1b5b720f55a503eba728ddb68060e8ffb5e9546', -1517752491847907925);
INSERT INTO overlane_node.mail_rows VALUES ('\x54', '\x88011b0000019b76db14811b0000019b76db148100f500194f241b0000019b76db1480', -4946834279379631484);
INSERT INTO overlane_node.mail_rows VALUES ('\x8443f44de7fa58d4d4a6a210eacf787a2ebb429c6375657781b41a9dbfe2a17e0c', '\x8254c1b5b720f55a503eba728ddb68060e8ffb5e95468184547777d9daf718ecf5e8d3f2600c9520d1c3557d1d1b0000019b7c0170370000', 8262141500732677826);


INSERT INTO overlane_node.node VALUES (true, 4, 5334840324603971681, '\x7777d9daf718ecf5e8d3f2600c9520d1c3557d1d', 1, 'serving', '', 0);


INSERT INTO overlane_node.origin VALUES (true, 16384, '736', '00000001', '2026-12-27 11:53:45.173675+00', false);


INSERT INTO overlane_node.queues VALUES ('\x00', '\x02', -2398879992199583713);
INSERT INTO overlane_node.queues VALUES ('\x110000000000000000', '\x8254c1b5b720f55a503eba728ddb68060e8ffb5e954658204e28607e491ea0b79a47826e5fbfa4a697728248de704fbb04c5bdb0a6ad31fa', 6863430528050104420);
INSERT INTO overlane_node.queues VALUES ('\x02e6f3d2c819b910a9eec3cca3', '\x8454c1b5b720f55a503eba728ddb68060e8ffb5e95461b000000964f94092e008c0201020100000118261b0000019b76db141df5f481840102582043f44de7fa58d4d4a6a210eacf787a2ebb429c6375657781b41a9dbfe2a17e0c8182547777d9daf718ecf5e8d3f2600c9520d1c3557d1d1b0000019b7c017037', -8827089877705153354);
INSERT INTO overlane_node.queues VALUES ('\x110000000000000001', '\x8254c1b5b720f55a503eba728ddb68060e8ffb5e95465820d225f887e279811904b61a8a8dd55a80755ac1570e4cf16ff537c9ab58ac47dc', 2266253553251941445);
INSERT INTO overlane_node.queues VALUES ('\x110000000000000004', '\x8254c1b5b720f55a503eba728ddb68060e8ffb5e95465820ada1a59664940b0f80349aca76c599dbb388191166222879bf1d086f1cce6f47', 5285059709431297379);
INSERT INTO overlane_node.queues VALUES ('\x13', '\x851b0000019b76db149c801b0000019b76db149c1b0000019b76db149c1b0000019b76db149c', -6989076661079735966);
INSERT INTO overlane_node.queues VALUES ('\x110000000000000002', '\x8254c1b5b720f55a503eba728ddb68060e8ffb5e954658206f62f7dc570b7a3ddc38f8fda197ba5a7016c2db24c7f0c15b70481815e9089c', -6135833914283754176);
INSERT INTO overlane_node.queues VALUES ('\x03', '\x87060100001903150006', 8182975057265643169);
INSERT INTO overlane_node.queues VALUES ('\x04b25890767e077e77de72f041', '\x8854c1b5b720f55a503eba728ddb68060e8ffb5e95461b0000009116fc384254c1b5b720f55a503eba728ddb68060e8ffb5e95460600f6f61b0000019b76dacf03', 6604622860474211877);
INSERT INTO overlane_node.queues VALUES ('\x110000000000000003', '\x8254c1b5b720f55a503eba728ddb68060e8ffb5e95465820fb318abb969eae6e156660f7ff0938ef590f4ccc8e777013c695d3ee69d12670', 4329118144008271216);
INSERT INTO overlane_node.queues VALUES ('\x05c1b5b720f55a503eba728ddb68060e8ffb5e9546', '\x190315', -4894498747447166400);
INSERT INTO overlane_node.queues VALUES ('\x07b25890767e077e77de72f0410000000000000005', '\x05', -250458269269368612);
INSERT INTO overlane_node.queues VALUES ('\x0b0000000000000005', '\x834cb25890767e077e77de72f0418754c1b5b720f55a503eba728ddb68060e8ffb5e954603f5821b19b76dac862000075820c5588029bbf253ff8947c9ac47138a8c2b805ae00deaa04fd867edb89a75ac11f61b0000019b76dacf0459022a868385547777d9daf718ecf5e8d3f2600c9520d1c3557d1d509fa90f15a4ddc2e72c20c79d6d6e4ab91b19b76dac862000074a8303667365616c656440848200875820a7cfee3cc64aeaedd508ec5b9fe4877739b34b79d159a659a9206fa7f0e757745824080112207dd34a007458341b042ae835bd973c26a81a48b025aae138ea6fd384a0e3512e011b0000019b76dabe111a9a7ec800584037544fdfb86d7790d90d6301f2660f663feee23ebf03fd3b9f33d2e09b0546cfa256c405ed6764aa533c33aa97f575457d4c2b1836a046a7ad41433b2b0eb80a584075411e9632e86074b9c55b6054f8b72e89d07964ae11e12524f2d78b1d5765b436573e8a167640e1785ca86f3816048e1cb2b6ca2496256f2c8fe4b3954bd30a1b0000019b76dacef01a000927c058406206677cce2f0c14ccd8eb72e82a455585b7d67a3d62228e2e7573bb7eb21814e72af45af930b40a331b813b75dce710677e40c7a3e56a596c1418f04077580f85547777d9daf718ecf5e8d3f2600c9520d1c3557d1d547777d9daf718ecf5e8d3f2600c9520d1c3557d1d1840f4f6848201541ef381d838037553297f53b3f17377eaa87447261b0000019b76dacef01a000927c0584062f8cd0f62ad3c48f7ec6c5529d3a3b529fd790986384e4c1a74cbff53915bb2c353a372ea84e313ee5a7200d671160ea0c1acb3704183bad17f9572252c750a18885820ef68d5b92063deb3a7993cc27e8f84432df1572c0c016d2dbc0f38412ea53281f50100818505000b44746578744b6e6f7420666f722053514c', 422025824554993115);
INSERT INTO overlane_node.queues VALUES ('\x110000000000000005', '\x8254c1b5b720f55a503eba728ddb68060e8ffb5e95465820c5588029bbf253ff8947c9ac47138a8c2b805ae00deaa04fd867edb89a75ac11', 7092972582810442757);
INSERT INTO overlane_node.queues VALUES ('\x090000019b9ae78e7310c1b5b720f55a503eba728ddb68060e8ffb5e954664656c697665726564', '\x81581e10c1b5b720f55a503eba728ddb68060e8ffb5e954664656c697665726564', -9153810886481283864);
INSERT INTO overlane_node.queues VALUES ('\x10c1b5b720f55a503eba728ddb68060e8ffb5e954664656c697665726564', '\x82824ce6f3d2c819b910a9eec3cca3005820bda5fc3631ff60ecc26a3e88203f8ea18af53ff9c506c5eb50795d788e280c14', -5811071582014452661);
INSERT INTO overlane_node.queues VALUES ('\x1ac1b5b720f55a503eba728ddb68060e8ffb5e9546', '\x5824080112207dd34a007458341b042ae835bd973c26a81a48b025aae138ea6fd384a0e3512e', -7172586434169774166);
INSERT INTO overlane_node.queues VALUES ('\x090000019b9ae79494100f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f65787069726564', '\x81581c100f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f65787069726564', 3674384924499072810);
INSERT INTO overlane_node.queues VALUES ('\x100f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f65787069726564', '\x82824ca406e8354db14e884b29e91b005820f5e720d9843505d2de36cb073f70a9031d23198278c708641ca6163f579c1bf9', -8160484251899522946);
INSERT INTO overlane_node.queues VALUES ('\x090000019b9ae797f40ae6f3d2c819b910a9eec3cca30000000000000001', '\x81550ae6f3d2c819b910a9eec3cca30000000000000001', 356877608998203495);
INSERT INTO overlane_node.queues VALUES ('\x090000019b9ae7981d10c1b5b720f55a503eba728ddb68060e8ffb5e9546717565756564', '\x81581b10c1b5b720f55a503eba728ddb68060e8ffb5e9546717565756564', -399646424831211075);
INSERT INTO overlane_node.queues VALUES ('\x0ae6f3d2c819b910a9eec3cca30000000000000001', '\x841b0000019b76db141d1b0000019b9ae797f4f48185010006447465787446717565756564', 6187773777116789269);
INSERT INTO overlane_node.queues VALUES ('\x10c1b5b720f55a503eba728ddb68060e8ffb5e9546717565756564', '\x82824ce6f3d2c819b910a9eec3cca30158200920b8b8198ec3671350d08e3ef5734662221aef3c4e64d3dc8b0b7da26bccef', 3098252840112804015);
INSERT INTO overlane_node.queues VALUES ('\x02a406e8354db14e884b29e91b', '\x84540f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f1b00000079cd3ab96e008c01010000000100001b0000019b76db145cf4f480', -7932471177841882002);
INSERT INTO overlane_node.queues VALUES ('\x090000019b9ae7985c0ea406e8354db14e884b29e91b0000000000000000', '\x81550ea406e8354db14e884b29e91b0000000000000000', -5117093664424397809);
INSERT INTO overlane_node.queues VALUES ('\x090000019b9ae7985c14a406e8354db14e884b29e91b0000000000000000', '\x815514a406e8354db14e884b29e91b0000000000000000', 8783003717556766761);
INSERT INTO overlane_node.queues VALUES ('\x0ea406e8354db14e884b29e91b0000000000000000', '\x82048100', -4646218246468846510);
INSERT INTO overlane_node.queues VALUES ('\x14a406e8354db14e884b29e91b0000000000000000', '\x8204841b0000019b76db10941b0000019b76db1457f4818500000744746578744765787069726564', 3737877748785719286);
INSERT INTO overlane_node.queues VALUES ('\x15', '\x1827', -6539992092429956677);


INSERT INTO overlane_node.replay VALUES ('\xcc073222d8dc54e6f9018adf8461d7a8276d0ce7', '\x85018401547777d9daf718ecf5e8d3f2600c9520d1c3557d1d54c1b5b720f55a503eba728ddb68060e8ffb5e954600011b19b76dac466000401b0000019b776e367e', -872137325403554696);
INSERT INTO overlane_node.replay VALUES ('\xec88064eef8349aacf7e0e237bc11d00aaf9c49d', '\x85018401547777d9daf718ecf5e8d3f2600c9520d1c3557d1d54c1b5b720f55a503eba728ddb68060e8ffb5e954601011b19b76dac561000401b0000019b776e3779', -782539224940570560);
INSERT INTO overlane_node.replay VALUES ('\x678b8956b98b5ee42d0b08e902c4e570b9b55d78', '\x85018401547777d9daf718ecf5e8d3f2600c9520d1c3557d1d54c1b5b720f55a503eba728ddb68060e8ffb5e954603011b19b76dac899000401b0000019b9b7aca69', 4821127571095335171);
INSERT INTO overlane_node.replay VALUES ('\x8aec19087c4be1146a6227b61320c3a5bce19f0e', '\x8800840154c1b5b720f55a503eba728ddb68060e8ffb5e9546547777d9daf718ecf5e8d3f2600c9520d1c3557d1d0306831b19b76dac86200007183f58c0c5588029bbf253ff8947c9ac47138a8c2b805ae00deaa04fd867edb89a75ac11ada1a59664940b0f80349aca76c599dbb388191166222879bf1d086f1cce6f47fb318abb969eae6e156660f7ff0938ef590f4ccc8e777013c695d3ee69d126706f62f7dc570b7a3ddc38f8fda197ba5a7016c2db24c7f0c15b70481815e9089cd225f887e279811904b61a8a8dd55a80755ac1570e4cf16ff537c9ab58ac47dc4e28607e491ea0b79a47826e5fbfa4a697728248de704fbb04c5bdb0a6ad31fa808200001b0000019b9af092208300001b19b76dac86200002', -4183068966137346985);
INSERT INTO overlane_node.replay VALUES ('\xf7bffb921335a6063ac1a36e1098bdc29f385a51', '\x8700840154c1b5b720f55a503eba728ddb68060e8ffb5e9546547777d9daf718ecf5e8d3f2600c9520d1c3557d1d0005831b19b76dac455000191a0322000158a0f8d9b80f3d50254884cbfa5e67f0fd857483bafd8b9d9624e0f1e9e48d12058769bd012fa73366d9bd33ad332f4ec35c41763194cbe96052b1b44f222587d822238d761896102d64ea546b9ea228041bc54bbcaf312be3368538c3cc8ba2f7e7f41a9c3947079f90a7e8259ea8746397d0fbbcf7867672fd53bbeda739a266de5fc714c1ee6190b524012748a00ce41724813e460f644db18070facb20103d3b808200001b0000019b76e44005', -5211282047203702229);


INSERT INTO overlane_node.replay_names VALUES ('\xcc073222d8dc54e6f9018adf8461d7a8276d0ce7');
INSERT INTO overlane_node.replay_names VALUES ('\xf7bffb921335a6063ac1a36e1098bdc29f385a51');
INSERT INTO overlane_node.replay_names VALUES ('\xec88064eef8349aacf7e0e237bc11d00aaf9c49d');
INSERT INTO overlane_node.replay_names VALUES ('\x678b8956b98b5ee42d0b08e902c4e570b9b55d78');
INSERT INTO overlane_node.replay_names VALUES ('\x8aec19087c4be1146a6227b61320c3a5bce19f0e');


INSERT INTO overlane_node.sql_messages VALUES (1, 0, 3489565993071973391, 4, '2026-01-01 00:00:09.242+00', 'b25890767e077e77de72f041-3', 'c1b5b720f55a503eba728ddb68060e8ffb5e9546', '\x6669727374', NULL, NULL, NULL, '\x6f726465723d6669727374');
INSERT INTO overlane_node.sql_messages VALUES (1, 0, 3489565993071973391, 5, '2026-01-01 00:00:09.49+00', 'b25890767e077e77de72f041-4', 'c1b5b720f55a503eba728ddb68060e8ffb5e9546', '\x7365636f6e64', NULL, NULL, NULL, '\x6f726465723d7365636f6e64');


INSERT INTO overlane_node.sql_namespaces OVERRIDING SYSTEM VALUE VALUES (1, 'orders', true, 5, 5, '{b25890767e077e77de72f041-4}', 1000);


INSERT INTO overlane_node.sql_parked VALUES (1, 5, 3489565993071973391, 2, '2026-01-01 00:00:08.629+00', 'b25890767e077e77de72f041-1', 'c1b5b720f55a503eba728ddb68060e8ffb5e9546', '\x7061726b6564', NULL, '2026-12-27 11:55:05.344398+00', 'no such account', '\x6f726465723d7061726b6564');
INSERT INTO overlane_node.sql_parked VALUES (1, 5, 3489565993071973391, 3, '2026-01-01 00:00:08.895+00', 'b25890767e077e77de72f041-2', 'c1b5b720f55a503eba728ddb68060e8ffb5e9546', '\x646973636172646564', NULL, '2026-12-27 11:55:10.318908+00', 'no such account', '\x6f726465723d646973636172646564');


INSERT INTO overlane_node.sql_sends OVERRIDING SYSTEM VALUE VALUES (1, '2026-12-27 11:54:11.156416+00', '2027-01-03 11:54:11.156416+00', 'c1b5b720f55a503eba728ddb68060e8ffb5e9546', 'text', NULL, 'delivered', '\x164a219d3511d705d22291fdce71438d826d5b363c28b5456a99ac8b26341768', '11126f33-f3f2-47d0-8778-1d892b56994a', NULL, 'delivered', 'e6f3d2c819b910a9eec3cca3-0', NULL, 1, '2026-12-27 11:54:11.273721+00', '\x', NULL, NULL);
INSERT INTO overlane_node.sql_sends OVERRIDING SYSTEM VALUE VALUES (3, '2026-12-27 11:54:13.622019+00', '2027-01-03 11:54:13.622019+00', 'c1b5b720f55a503eba728ddb68060e8ffb5e9546', 'text', NULL, 'queued', '\xe0f258b7fb3f0a46e5a7a474929d5fc75ed393df124f1f74b4d9400014236cd9', '255e3f2c-0bb3-4987-8622-37a1edb1cb08', NULL, 'queued', 'e6f3d2c819b910a9eec3cca3-1', NULL, NULL, NULL, '\x', NULL, NULL);
INSERT INTO overlane_node.sql_sends OVERRIDING SYSTEM VALUE VALUES (2, '2026-12-27 11:54:12.731143+00', '2026-12-27 11:54:13.731143+00', '0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f', 'text', NULL, 'expired', '\xdb8ce78e397f45695d3392e64acdc6e448f58b7f6d0aa707be620b04cad0fd22', 'cc53e1c0-1a86-4bfa-bd1c-54c2291378a2', NULL, 'expired', 'a406e8354db14e884b29e91b-0', NULL, 1, '2026-12-27 11:54:13.785091+00', '\x', NULL, NULL);
INSERT INTO overlane_node.sql_sends OVERRIDING SYSTEM VALUE VALUES (4, '2026-12-27 11:54:15.599028+00', '2027-01-03 11:54:15.599028+00', 'c1b5b720f55a503eba728ddb68060e8ffb5e9546', 'text', NULL, 'pending', '\xbfcc16d37dd765e0dc37e4b7921c694030d230443920e74cbe296ebadc4b56fe', '12677ca1-3448-43d1-a3d1-9f9142d26315', '\x70656e64696e67', 'pending', NULL, NULL, NULL, NULL, '\x', NULL, NULL);
INSERT INTO overlane_node.sql_sends OVERRIDING SYSTEM VALUE VALUES (5, '2026-12-27 11:54:15.974584+00', '2027-01-03 11:54:15.974584+00', 'c1b5b720f55a503eba728ddb68060e8ffb5e9546', 'text', 'reply.txt', NULL, NULL, 'b2555df6-e4f9-4e13-9e78-b51fbb0d65d9', '\x776974682061206e616d65', 'pending', NULL, NULL, NULL, NULL, '\x', '\x74726163653d37', '\x938fb03120f2662aec6d4d70b7f64eeadc10aa3b905c41840d5eaccf2793838a');


INSERT INTO overlane_node.writers VALUES ('schema', 188567864035762845, 3);
INSERT INTO overlane_node.writers VALUES ('origin', 524675955897351261, 1);
INSERT INTO overlane_node.writers VALUES ('sql-route', 6412296150024440833, 2);
INSERT INTO overlane_node.writers VALUES ('references', 6216096851255180388, 0);
INSERT INTO overlane_node.writers VALUES ('groups', 5889063751260318846, 2);
INSERT INTO overlane_node.writers VALUES ('documents', 7437735137033295646, 4);
INSERT INTO overlane_node.writers VALUES ('sql-receive-1', 4583872499678496990, 5);
INSERT INTO overlane_node.writers VALUES ('replay', 2363525447631753422, 14);
INSERT INTO overlane_node.writers VALUES ('mail', 891046481066096246, 2);
INSERT INTO overlane_node.writers VALUES ('sql-send', 4219592113929306204, 9);
INSERT INTO overlane_node.writers VALUES ('queues', 7746284052074137494, 19);


SELECT pg_catalog.setval('overlane_node.clock_steps_number_seq', 1, false);


SELECT pg_catalog.setval('overlane_node.sql_delivered', 1, true);


SELECT pg_catalog.setval('overlane_node.sql_failed', 1, true);


SELECT pg_catalog.setval('overlane_node.sql_namespaces_id_seq', 1, true);


SELECT pg_catalog.setval('overlane_node.sql_sends_full', 0, false);


SELECT pg_catalog.setval('overlane_node.sql_sends_ticket_seq', 5, true);


SELECT pg_catalog.setval('overlane_node.sql_turn_1', 3489565993071973391, true);


ALTER TABLE ONLY overlane_node.clock_steps
    ADD CONSTRAINT clock_steps_pkey PRIMARY KEY (number);


ALTER TABLE ONLY overlane_node.clocks
    ADD CONSTRAINT clocks_pkey PRIMARY KEY (one);


ALTER TABLE ONLY overlane_node.documents
    ADD CONSTRAINT documents_pkey PRIMARY KEY (key);


ALTER TABLE ONLY overlane_node.groups_entries
    ADD CONSTRAINT groups_entries_log_id_key UNIQUE (log, id);


ALTER TABLE ONLY overlane_node.groups_entries
    ADD CONSTRAINT groups_entries_pkey PRIMARY KEY (log, seq);


ALTER TABLE ONLY overlane_node.groups_rows
    ADD CONSTRAINT groups_rows_pkey PRIMARY KEY (key);


ALTER TABLE ONLY overlane_node.lease
    ADD CONSTRAINT lease_holder_key UNIQUE (holder);


ALTER TABLE ONLY overlane_node.lease
    ADD CONSTRAINT lease_pkey PRIMARY KEY (one);


ALTER TABLE ONLY overlane_node.mail_entries
    ADD CONSTRAINT mail_entries_log_id_key UNIQUE (log, id);


ALTER TABLE ONLY overlane_node.mail_entries
    ADD CONSTRAINT mail_entries_pkey PRIMARY KEY (log, seq);


ALTER TABLE ONLY overlane_node.mail_rows
    ADD CONSTRAINT mail_rows_pkey PRIMARY KEY (key);


ALTER TABLE ONLY overlane_node.node
    ADD CONSTRAINT node_pkey PRIMARY KEY (one);


ALTER TABLE ONLY overlane_node.origin
    ADD CONSTRAINT origin_pkey PRIMARY KEY (one);


ALTER TABLE ONLY overlane_node.queues
    ADD CONSTRAINT queues_pkey PRIMARY KEY (key);


ALTER TABLE ONLY overlane_node.refs
    ADD CONSTRAINT refs_pkey PRIMARY KEY (key);


ALTER TABLE ONLY overlane_node.replay_names
    ADD CONSTRAINT replay_names_pkey PRIMARY KEY (key);


ALTER TABLE ONLY overlane_node.replay
    ADD CONSTRAINT replay_pkey PRIMARY KEY (key);


ALTER TABLE ONLY overlane_node.sql_apps
    ADD CONSTRAINT sql_apps_pkey PRIMARY KEY (name);


ALTER TABLE ONLY overlane_node.sql_congested
    ADD CONSTRAINT sql_congested_pkey PRIMARY KEY (destination);


ALTER TABLE ONLY overlane_node.sql_messages
    ADD CONSTRAINT sql_messages_pkey PRIMARY KEY (namespace, lane, "position");


ALTER TABLE ONLY overlane_node.sql_namespaces
    ADD CONSTRAINT sql_namespaces_name_key UNIQUE (name);


ALTER TABLE ONLY overlane_node.sql_namespaces
    ADD CONSTRAINT sql_namespaces_pkey PRIMARY KEY (id);


ALTER TABLE ONLY overlane_node.sql_parked
    ADD CONSTRAINT sql_parked_pkey PRIMARY KEY (namespace, lane, "position");


ALTER TABLE ONLY overlane_node.sql_sends
    ADD CONSTRAINT sql_sends_pkey PRIMARY KEY (ticket);


ALTER TABLE ONLY overlane_node.writers
    ADD CONSTRAINT writers_pkey PRIMARY KEY (name);


CREATE INDEX sql_messages_id_idx ON overlane_node.sql_messages USING btree (id) WHERE (headers IS NOT NULL);


CREATE INDEX sql_parked_id_idx ON overlane_node.sql_parked USING btree (id);


CREATE UNIQUE INDEX sql_sends_destination_key_app_idx ON overlane_node.sql_sends USING btree (destination, key, app) WHERE (key IS NOT NULL);


CREATE INDEX sql_sends_ended_idx ON overlane_node.sql_sends USING btree (ended) WHERE (state = 'delivered'::text);


CREATE INDEX sql_sends_ended_idx1 ON overlane_node.sql_sends USING btree (ended) WHERE ((state <> 'delivered'::text) AND (ended IS NOT NULL));


CREATE INDEX sql_sends_ticket_idx ON overlane_node.sql_sends USING btree (ticket) WHERE (state = 'pending'::text);


CREATE INDEX sql_sends_ticket_idx1 ON overlane_node.sql_sends USING btree (ticket) WHERE (state = 'queued'::text);


REVOKE ALL ON FUNCTION overlane.ack(id text) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane.ack_all(ids text[]) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane.backlog() FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane.discard(id text) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane.fail(id text, error text) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane.failed_sends(after bigint, max_count integer) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane.headers(id text) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane.nack(id text, delay interval, reason text) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane.parked() FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane.receive(namespace text, max_count integer) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane.receive_unordered(namespace text, max_count integer) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane.retry(id text) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane.send(destination text, body bytea, namespace text, key text, ttl interval, file_name text) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane.send_status(ticket bigint, OUT state text, OUT final boolean, OUT message_id text, OUT problem text) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane.send_text(destination text, body text, namespace text, key text, ttl interval) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane.send_with_headers(destination text, body bytea, headers jsonb, namespace text, key text, ttl interval, file_name text) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.acquire(new_holder bigint, new_name text, ttl_ms bigint) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.clock_stepped(expected_ms bigint, ahead_ms bigint) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.end_sessions(pattern text) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.fence(writer text, own_token bigint) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.open_writer(own_holder bigint, writer text, new_token bigint) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.origin_change() FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.renew(own_holder bigint, ttl_ms bigint) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.require_fsync() FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.set_origin(own_holder bigint) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.sql_app(namespace text) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.sql_append(space integer, ids text[], senders text[], lanes bigint[], received_ms bigint[], file_names text[], bodies bytea[], header_lines bytea[]) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.sql_check_count(count integer) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.sql_check_room(target text, new_ticket bigint, bytes integer) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.sql_check_send(destination text, body bytea, namespace text, key text, ttl interval, file_name text) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.sql_park(space integer, lanes bigint[], refusals text[]) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.sql_pending(skipped text[], max_count integer, max_bytes integer, latest_ms bigint) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.sql_raise(state text, code text, cause text, remedy text) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.sql_record(tickets bigint[], states text[], finals boolean[], ids text[], problems text[], latest_ms bigint) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.sql_refusal(name bytea) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.sql_route(names text[], failures integer) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.sql_unpark(message text) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.timeline() FROM PUBLIC;


-- PostgreSQL database dump complete
