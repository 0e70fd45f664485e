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
    AS $_$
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
END $_$;


CREATE FUNCTION overlane.failed_sends(after bigint DEFAULT 0, max_count integer DEFAULT 100) RETURNS TABLE(number bigint, ticket bigint, destination text, key text, state text, message_id text, problem text, ended_at timestamp with time zone)
    LANGUAGE sql STABLE SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT overlane_node.sql_check_count(max_count);
    SELECT s.ended, s.ticket, s.destination, s.key, s.state, s.message_id, s.problem, s.ended_at
    FROM overlane_node.sql_sends s
    WHERE s.state <> 'delivered' AND s.ended IS NOT NULL AND s.ended > coalesce(after, 0) ORDER BY s.ended LIMIT max_count
$$;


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


CREATE FUNCTION overlane.retry(id text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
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
    hash bytea;
    earlier bytea;
    issued bigint;
BEGIN
    PERFORM overlane_node.sql_check_send(target, send.body, send.namespace, send.key, send.ttl, send.file_name);
    IF send.key IS NOT NULL THEN
        hash := sha256(sha256(send.body) || convert_to(ARRAY[send.namespace, send.file_name]::text, 'UTF8'));
    END IF;
    -- Repeats only if the row with this key is pruned between the two statements.
    LOOP
        INSERT INTO overlane_node.sql_sends (sent_at, expires_at, destination, namespace, file_name, key, content, body)
        VALUES (moment, moment + make_interval(secs => extract(epoch FROM send.ttl)), target, send.namespace,
            send.file_name, send.key, hash, send.body)
        ON CONFLICT (destination, key) WHERE key IS NOT NULL DO NOTHING
        RETURNING ticket INTO issued;
        IF FOUND THEN
            PERFORM overlane_node.sql_check_room(target, issued, octet_length(send.body));
            PERFORM pg_notify('overlane_sends', '');
            RETURN issued;
        END IF;
        SELECT s.ticket, s.content INTO issued, earlier FROM overlane_node.sql_sends s
        WHERE s.destination = target AND s.key = send.key;
        EXIT WHEN FOUND;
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


CREATE FUNCTION overlane_node.acquire(new_holder bigint, new_name text, ttl_ms bigint) RETURNS bigint
    LANGUAGE plpgsql
    SET lock_timeout TO '2s'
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


CREATE FUNCTION overlane_node.end_sessions(pattern text) RETURNS void
    LANGUAGE plpgsql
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


CREATE FUNCTION overlane_node.renew(own_holder bigint, ttl_ms bigint) RETURNS boolean
    LANGUAGE plpgsql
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
    AS $$
BEGIN
    IF current_setting('fsync') = 'off' THEN
        RAISE 'fsync is off' USING ERRCODE = 'OV002';
    END IF;
END $$;


CREATE FUNCTION overlane_node.sql_append(space integer, ids text[], senders text[], lanes bigint[], received_ms bigint[], file_names text[], bodies bytea[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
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


CREATE FUNCTION overlane_node.sql_check_count(count integer) RETURNS void
    LANGUAGE plpgsql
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
        WHEN EXISTS (SELECT FROM overlane_node.node n WHERE encode(n.did, 'hex') = destination) THEN
            ARRAY['send/to_itself', 'the destination is this node itself', 'Name another node.']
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


CREATE FUNCTION overlane_node.sql_pending(skipped text[], max_count integer, max_bytes integer) RETURNS TABLE(ticket bigint, destination text, namespace text, file_name text, key text, body bytea, age_ms bigint, remaining_ms bigint)
    LANGUAGE sql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
    SELECT s.ticket, s.destination, s.namespace, s.file_name, coalesce(s.key, 'sql/' || s.nonce), s.body,
        (extract(epoch FROM now() - s.sent_at) * 1000)::bigint,
        ceil(extract(epoch FROM s.expires_at - greatest(now(), s.sent_at)) * 1000)::bigint
    FROM (
        SELECT *, sum(octet_length(body)) OVER (ORDER BY ticket ROWS UNBOUNDED PRECEDING) - octet_length(body) AS bytes_before
        FROM overlane_node.sql_sends WHERE state = 'pending' AND destination <> ALL (skipped) ORDER BY ticket LIMIT max_count
    ) s WHERE s.bytes_before < max_bytes ORDER BY s.ticket
$$;


CREATE FUNCTION overlane_node.sql_raise(state text, code text, cause text, remedy text) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    RAISE EXCEPTION USING ERRCODE = state, MESSAGE = format('%s: %s', code, cause), HINT = remedy;
END $$;


CREATE FUNCTION overlane_node.sql_record(tickets bigint[], states text[], finals boolean[], ids text[], problems text[]) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_hashjoin TO 'off'
    SET enable_mergejoin TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    OUTCOMES_MAX CONSTANT bigint := 1000000;
    OUTCOMES_KEPT CONSTANT interval := '7 days';
    -- At least as many as this call can add. A call without states only deletes.
    examined integer := CASE cardinality(tickets) WHEN 0 THEN 8192 ELSE cardinality(tickets) + 16 END;
    delivered bigint;
    failed bigint;
BEGIN
    UPDATE overlane_node.sql_sends s
    SET body = NULL, state = u.state, message_id = u.id, problem = u.problem,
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
        ) oldest WHERE oldest.newer >= OUTCOMES_MAX OR oldest.ended_at < now() - OUTCOMES_KEPT
    ));
END $$;


CREATE FUNCTION overlane_node.sql_route(names text[], failures integer) RETURNS void
    LANGUAGE plpgsql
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
    error text
);


CREATE FUNCTION overlane_node.sql_unpark(message text) RETURNS overlane_node.sql_parked
    LANGUAGE plpgsql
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
    error text
);


CREATE TABLE overlane_node.sql_namespaces (
    id integer NOT NULL,
    name text NOT NULL,
    routed boolean NOT NULL,
    failures_max integer NOT NULL,
    last_position bigint DEFAULT 0 NOT NULL,
    moved text[] DEFAULT '{}'::text[] NOT NULL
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
    ended_at timestamp with time zone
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


INSERT INTO overlane_node.documents VALUES ('\x6e65696768626f757273', '\x8182546e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae6f3132372e302e302e313a3134343532', 4743232021485673561);
INSERT INTO overlane_node.documents VALUES ('\x636f6e74616374732e6a736f6e', '\x7b0a20202276657273696f6e223a20312c0a202022636f6e7461637473223a205b0a202020207b0a20202020202022646964223a202236653765643930643064646666643631633865643634613062396464346639316532633034396165222c0a202020202020226e616d65223a2022636c69656e74222c0a202020202020226469645f6b6579223a20226469643a6b65793a7a364d6b69664871683536664d7141643732755138667a37434479736a524176624e3379654447336d6e4661596f7646222c0a20202020202022626c6f636b6564223a2066616c73650a202020207d0a20205d0a7d0a', -586002555483925094);


INSERT INTO overlane_node.groups_entries VALUES ('\xce5d3e640e0e800fc0ad681de97ed0b5d12b31defc2d564514af3722d707ef89', '\x0000000000000001', '\xebdebfe41da946da0d58eca562490ab220f2cf80a3fca69413011495dcbdf7dd', '\x865820ebdebfe41da946da0d58eca562490ab220f2cf80a3fca69413011495dcbdf7dd549b3335aba4e6f938ce493cc366ca4c90c2c6f60d001b0000019b76daba981bffffffffffffffff19017e', -2535768406359660421, '\x85845820ce5d3e640e0e800fc0ad681de97ed0b5d12b31defc2d564514af3722d707ef89015818013028a8192393a3245fa597b792d87d7af38232a21138e156b2358a62701399cf851328c73171396231e499ad00271b0000019b76daba9800875820ffc16d3e71451b50f1d61eb270f5fbc9f19db8b45849ec97d49daab989304fe7582408011220dc2b64a8bc7c2dca9781892928d62330ce7024c66cda6afaed8e233ae7e9a66d011b0000019b76daaf301a9a7ec800584077033d23d15f1ff89b46d198e7764c654ff634fa2968b46958ae3297df6c59068a2605c0b22d184dd83501a8876600a5c8ea04b9087fc6eadd9758cf0312da0b5840c718458e0e2e04d4371cbbfa534033013e87e50125f4914ca4ad194144ffd63be4ed0c95d9d58d696eec6a70a10737483003ca4c49dcde8502fcaf4a09faa50e5840d6bfa56bfab457e1ef51f6a81d2cc5c4e4950e97a5d854501a597c0a9c7e6ac2be61c4823d9b642eb762216e072eb166672f4fc4e2fbfcbf9f25c56df642a909', 4336158588751941266);


INSERT INTO overlane_node.groups_rows VALUES ('\x90ce5d3e640e0e800fc0ad681de97ed0b5d12b31defc2d564514af3722d707ef89', '\x85647465616d549b3335aba4e6f938ce493cc366ca4c90c2c6f60d00805901c985855023cd7ab2755f81145fa83fffd59e400201018182549b3335aba4e6f938ce493cc366ca4c90c2c6f60d585582582068019055d72fb3d743d2792512a0d8a85afa328037e0c391844214ab4ccfca2f583088370be65f350127076888aa7d9304a9938437edf559dd263ffe3f329222234d9845e49c6ac7dd0d5f0d4c2375b2c2ac81549b3335aba4e6f938ce493cc366ca4c90c2c6f60d1b0000019b76dab9e11b0000000757b12c00875820ffc16d3e71451b50f1d61eb270f5fbc9f19db8b45849ec97d49daab989304fe7582408011220dc2b64a8bc7c2dca9781892928d62330ce7024c66cda6afaed8e233ae7e9a66d011b0000019b76daaf301a9a7ec800584077033d23d15f1ff89b46d198e7764c654ff634fa2968b46958ae3297df6c59068a2605c0b22d184dd83501a8876600a5c8ea04b9087fc6eadd9758cf0312da0b5840c718458e0e2e04d4371cbbfa534033013e87e50125f4914ca4ad194144ffd63be4ed0c95d9d58d696eec6a70a10737483003ca4c49dcde8502fcaf4a09faa50e58400f28d7fb2adb1003708ff7348971efd56dcc943cd85c048bbb7d8b595aca5c8f3f29289bb5be5f57c64d50a9cb93ccdcdefc318301b8c3005f8af783fd82ae0c', -809368614904918565);
INSERT INTO overlane_node.groups_rows VALUES ('\x91ce5d3e640e0e800fc0ad681de97ed0b5d12b31defc2d564514af3722d707ef890000000000000001', '\x82582068019055d72fb3d743d2792512a0d8a85afa328037e0c391844214ab4ccfca2f583088370be65f350127076888aa7d9304a9938437edf559dd263ffe3f329222234d9845e49c6ac7dd0d5f0d4c2375b2c2ac', -1687513098847935814);
INSERT INTO overlane_node.groups_rows VALUES ('\x92ce5d3e640e0e800fc0ad681de97ed0b5d12b31defc2d564514af3722d707ef899b3335aba4e6f938ce493cc366ca4c90c2c6f60d', '\xb9518b0ce1edcf03e3288b560a2210d37f7b4b7bc4e0409f6c79229311cacb23', 6110501853810656490);
INSERT INTO overlane_node.groups_rows VALUES ('\x41ce5d3e640e0e800fc0ad681de97ed0b5d12b31defc2d564514af3722d707ef899b3335aba4e6f938ce493cc366ca4c90c2c6f60d', '\x820119017e', -4234474937319873828);
INSERT INTO overlane_node.groups_rows VALUES ('\x48ce5d3e640e0e800fc0ad681de97ed0b5d12b31defc2d564514af3722d707ef89', '\x84f60201820119017e', 7565123409472867313);


INSERT INTO overlane_node.lease VALUES (true, 6346676681652030041, 'process 6934 on vm', 1, '2026-12-26 08:24:47.98104+00');


INSERT INTO overlane_node.mail_entries VALUES ('\x0331247d99a9937271bd9e1a5ad035c70e34e38d68f033f7fcc8a999fe6a075a', '\x0000000000000001', '\xfa53a2ef46a2098d926e1e5b724108fda0a01b9d83e74dc655532808d84f0a90', '\x865820fa53a2ef46a2098d926e1e5b724108fda0a01b9d83e74dc655532808d84f0a90549b3335aba4e6f938ce493cc366ca4c90c2c6f60d1afffffffe1b0000019b76dad47b1b0000019b7c01307b190486', -6748227768019337515, '\x828385546e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae5076fb91ed79dc90f61441a9e5d7a4f0961b19b76dabbdb0000758778303667365616c6564586c825820f3a82d93eac3bd0e377719eabed0573f4693a205530ec749745828db4a9bfc145847010689f5a09b9cf919e3aecdea1993d4ab526c552563c37e589b6bbdbc69e2513d11145b235b104211fa8ed2f66740c934da52a6eeb14a8acd7f4d9b254d8bac589c382fbdebdb848200875820ffc16d3e71451b50f1d61eb270f5fbc9f19db8b45849ec97d49daab989304fe7582408011220dc2b64a8bc7c2dca9781892928d62330ce7024c66cda6afaed8e233ae7e9a66d011b0000019b76daaf301a9a7ec800584077033d23d15f1ff89b46d198e7764c654ff634fa2968b46958ae3297df6c59068a2605c0b22d184dd83501a8876600a5c8ea04b9087fc6eadd9758cf0312da0b5840c718458e0e2e04d4371cbbfa534033013e87e50125f4914ca4ad194144ffd63be4ed0c95d9d58d696eec6a70a10737483003ca4c49dcde8502fcaf4a09faa50e1b0000019b76dad47b1a000927c05840177d93c258d8d0e7fab1f74aab22b4d07d0a66238890c471b2e1214696844eb3335c7326afcdc9b6219fc341340d42abe9e0ba4d0d290ea75c0459a89a620b0c85546e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae546e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae01f4f6848200875820ffc16d3e71451b50f1d61eb270f5fbc9f19db8b45849ec97d49daab989304fe7582408011220dc2b64a8bc7c2dca9781892928d62330ce7024c66cda6afaed8e233ae7e9a66d011b0000019b76daaf301a9a7ec800584077033d23d15f1ff89b46d198e7764c654ff634fa2968b46958ae3297df6c59068a2605c0b22d184dd83501a8876600a5c8ea04b9087fc6eadd9758cf0312da0b5840c718458e0e2e04d4371cbbfa534033013e87e50125f4914ca4ad194144ffd63be4ed0c95d9d58d696eec6a70a10737483003ca4c49dcde8502fcaf4a09faa50e1b0000019b76dad47b1a000927c058404a1944df462ec16e505bd1af46f2ef088272088e98ba593aa728eba415d5118b9346752424bfa2fd6e1771513f537c09ee99a7c43a734adbc68278b6fdff9206855820fa53a2ef46a2098d926e1e5b724108fda0a01b9d83e74dc655532808d84f0a901b0000019b76dad47b1a05265c00875820ffc16d3e71451b50f1d61eb270f5fbc9f19db8b45849ec97d49daab989304fe7582408011220dc2b64a8bc7c2dca9781892928d62330ce7024c66cda6afaed8e233ae7e9a66d011b0000019b76daaf301a9a7ec800584077033d23d15f1ff89b46d198e7764c654ff634fa2968b46958ae3297df6c59068a2605c0b22d184dd83501a8876600a5c8ea04b9087fc6eadd9758cf0312da0b5840c718458e0e2e04d4371cbbfa534033013e87e50125f4914ca4ad194144ffd63be4ed0c95d9d58d696eec6a70a10737483003ca4c49dcde8502fcaf4a09faa50e5840eb25757aba56304f0078ab94c5bdcebe06d2fecb5823abc62e35f246690dbfb2384c8efc33575f24c861cf051925cedda1816cb04c58169e70520d38954f3502', 4651425006032219934);


INSERT INTO overlane_node.mail_rows VALUES ('\x800331247d99a9937271bd9e1a5ad035c70e34e38d68f033f7fcc8a999fe6a075a', '\x6e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae', -2592862801248005132);
INSERT INTO overlane_node.mail_rows VALUES ('\x410331247d99a9937271bd9e1a5ad035c70e34e38d68f033f7fcc8a999fe6a075a9b3335aba4e6f938ce493cc366ca4c90c2c6f60d', '\x8201190486', -2694013192865244869);
INSERT INTO overlane_node.mail_rows VALUES ('\x480331247d99a9937271bd9e1a5ad035c70e34e38d68f033f7fcc8a999fe6a075a', '\x84f602018201190486', -4832159797460855078);
INSERT INTO overlane_node.mail_rows VALUES ('\x53fffffffe', '\x0000000000000486', -5568153149068129135);
INSERT INTO overlane_node.mail_rows VALUES ('\x84fa53a2ef46a2098d926e1e5b724108fda0a01b9d83e74dc655532808d84f0a90', '\x82546e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae8184549b3335aba4e6f938ce493cc366ca4c90c2c6f60d1b0000019b7c01307b0000', 6688068695834390587);


INSERT INTO overlane_node.node VALUES (true, 3, 3864034283873821413, '\x9b3335aba4e6f938ce493cc366ca4c90c2c6f60d', 1, 'serving', '', 0);


INSERT INTO overlane_node.queues VALUES ('\x00', '\x01', 1958621265947826623);
INSERT INTO overlane_node.queues VALUES ('\x110000000000000000', '\x82546e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae5820de4becbe63de5bf3fb94cdf490d1aa15cc95c0e553da73826db7f12f742863ce', -5245390146252948980);
INSERT INTO overlane_node.queues VALUES ('\x110000000000000001', '\x82546e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae5820e42f486ad29238472304cef3d6e3f4c22ac30a85721d6b298fd81dc2ba9d7d1a', 7507758479338319305);
INSERT INTO overlane_node.queues VALUES ('\x110000000000000002', '\x82546e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae582090fc72de0483d8bebd71ac54a0ae7f9a95f7c6c9992846a1c06532843bf2954a', -2200732584061553396);
INSERT INTO overlane_node.queues VALUES ('\x110000000000000003', '\x82546e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae5820f567425dbfeca3dd8c05ca757d4da4b693359860c81d6b3897f07a3d5ac036fe', -8574628996372543812);
INSERT INTO overlane_node.queues VALUES ('\x03', '\x87060100001903150006', 8182975057265643169);
INSERT INTO overlane_node.queues VALUES ('\x047a9417d3bee2fd64b945c8c5', '\x88546e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae1b0000001a4cccef5a546e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae0600f6f61b0000019b76dac053', -1827386590118256087);
INSERT INTO overlane_node.queues VALUES ('\x110000000000000004', '\x82546e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae5820c2a635b9d9192afbe26ce3abe20cf3c144eec1cc89cb4b7ab4ecbe2bf14d835e', 8663401588524746304);
INSERT INTO overlane_node.queues VALUES ('\x056e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae', '\x190315', 3911595731052384742);
INSERT INTO overlane_node.queues VALUES ('\x077a9417d3bee2fd64b945c8c50000000000000005', '\x05', -4804138972750540222);
INSERT INTO overlane_node.queues VALUES ('\x0b0000000000000005', '\x834c7a9417d3bee2fd64b945c8c587546e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae03f5821b19b76dabb64000055820ae233e2a2b487ef29b461d4f534bd7a6948bfd7bf73a2660640ffc7713c4c003f61b0000019b76dac05259022a868385549b3335aba4e6f938ce493cc366ca4c90c2c6f60d505a92da510cb44d4aaf60c4b103f32c531b19b76dabb64000054a8303667365616c656440848200875820a67f80d8fe67a686c98c10682e3ad4497192c402a55cc05002d4904b30adf0185824080112203e83bf30f431f30da8fc9fb72e313b2e56f5fa127a11824b3d6f73ed0b06d870011b0000019b76dab51b1a9a7ec80058401e668f3c9b5fd235f3f23308e2a7825d4cfcc5b76825369e999736d888df6c4462f6eb6ab7bc214548dfbcf4f2128c686db66dbca0c0389db33e6310c1be420658400477bc8e52a8987914fc1f1ee431c36cd5eb50e5bb4cdb3e188515efd80dbf87e5f3ccea6dfa6c7ed525291e2d1baa8c3545be6c5f8a579c350124391cab210a1b0000019b76dac03e1a000927c05840dd2c95221e1d5e4f1848f9f6749873f8c1c5b070d112e826061f5fc3234022091ffda63235b8b0d5ff971f1e4ee2c8fdab4aeab1bfbd8cb0c6ac60a141c0fc0285549b3335aba4e6f938ce493cc366ca4c90c2c6f60d549b3335aba4e6f938ce493cc366ca4c90c2c6f60d1840f4f684820154bcca5a69b038a220bd037314ccec3deb14ec82f31b0000019b76dac03e1a000927c05840ed6b0e3cf3875269b85113908938683de8501ea68f718a4c4e081b5f116f540ee136b1450692fb91abc64f1237e4e07f95442e5332367f39a4995884a7ad060c187c5820f704e5ef175852ece3ec2fec6a0a16c00a68c5c1231720a81c3c04e056dbeaf1f50100818505000b44746578744b6e6f7420666f722053514c', -673848186903367766);
INSERT INTO overlane_node.queues VALUES ('\x110000000000000005', '\x82546e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae5820ae233e2a2b487ef29b461d4f534bd7a6948bfd7bf73a2660640ffc7713c4c003', -6393625472027030861);
INSERT INTO overlane_node.queues VALUES ('\x090000019b9ae75516106e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae64656c697665726564', '\x81581e106e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae64656c697665726564', 7282192007119963656);
INSERT INTO overlane_node.queues VALUES ('\x106e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae64656c697665726564', '\x82824c3aae827486770d1d3ad44aaf005820bda5fc3631ff60ecc26a3e88203f8ea18af53ff9c506c5eb50795d788e280c14', -2746783215812446298);
INSERT INTO overlane_node.queues VALUES ('\x090000019b9ae7578e100f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f65787069726564', '\x81581c100f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f65787069726564', 8685787735117281625);
INSERT INTO overlane_node.queues VALUES ('\x100f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f65787069726564', '\x82824c394d038ffac64b26e18d3a2a005820f5e720d9843505d2de36cb073f70a9031d23198278c708641ca6163f579c1bf9', -782770851776796464);
INSERT INTO overlane_node.queues VALUES ('\x090000019b9ae7585c0a3aae827486770d1d3ad44aaf0000000000000001', '\x81550a3aae827486770d1d3ad44aaf0000000000000001', -6102017191574723781);
INSERT INTO overlane_node.queues VALUES ('\x090000019b9ae7586a106e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae717565756564', '\x81581b106e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae717565756564', -8051271000011923642);
INSERT INTO overlane_node.queues VALUES ('\x0a3aae827486770d1d3ad44aaf0000000000000001', '\x841b0000019b76dad46a1b0000019b9ae7585cf48185010006447465787446717565756564', -5583765619407501403);
INSERT INTO overlane_node.queues VALUES ('\x106e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae717565756564', '\x82824c3aae827486770d1d3ad44aaf0158200920b8b8198ec3671350d08e3ef5734662221aef3c4e64d3dc8b0b7da26bccef', -8560000952246750280);
INSERT INTO overlane_node.queues VALUES ('\x023aae827486770d1d3ad44aaf', '\x84546e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae1b00000091e7750709008c0201020100000118261b0000019b76dad46af5f4818401025820fa53a2ef46a2098d926e1e5b724108fda0a01b9d83e74dc655532808d84f0a908182549b3335aba4e6f938ce493cc366ca4c90c2c6f60d1b0000019b7c01307b', -884570529628483703);
INSERT INTO overlane_node.queues VALUES ('\x02394d038ffac64b26e18d3a2a', '\x84540f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f1b0000008ecac66613008c01010000000100001b0000019b76dad769f4f480', 7971920889400759604);
INSERT INTO overlane_node.queues VALUES ('\x090000019b9ae75b690e394d038ffac64b26e18d3a2a0000000000000000', '\x81550e394d038ffac64b26e18d3a2a0000000000000000', -4309327361164921106);
INSERT INTO overlane_node.queues VALUES ('\x0e394d038ffac64b26e18d3a2a0000000000000000', '\x82048100', -5413599724294856988);


INSERT INTO overlane_node.replay VALUES ('\x5d153e75bba00772df51d1c0740e15663f840566', '\x85018401549b3335aba4e6f938ce493cc366ca4c90c2c6f60d546e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae00011b19b76dab914000401b0000019b776e2b2c', -8839445050354342302);
INSERT INTO overlane_node.replay VALUES ('\xa50f1e4f07924ec95e10bf3fe1766c49feda7147', '\x85018401549b3335aba4e6f938ce493cc366ca4c90c2c6f60d546e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae01011b19b76dab97f000401b0000019b776e2b97', -3656612821919378411);
INSERT INTO overlane_node.replay VALUES ('\xe0bb0e3afd8960c64c2b7436a17e499253cd0ccf', '\x87008401546e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae549b3335aba4e6f938ce493cc366ca4c90c2c6f60d0101831b19b76dab9a6000020158209b52cd3e05dfb956a5b2a3e71b12b69faaa25c666f3ff7f92fca92c9be163f56808200001b0000019b76e3ef01', 4685859772794462592);
INSERT INTO overlane_node.replay VALUES ('\x73ddf0dedc2a6311f05f5dc666a01d59f638d9a4', '\x85018401549b3335aba4e6f938ce493cc366ca4c90c2c6f60d546e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae03011b19b76dabbdb000401b0000019b9b7abdab', 3907920326421680975);
INSERT INTO overlane_node.replay VALUES ('\x7c76f6175e6b713fc8aa3ec46743e719daa2b847', '\x88008401546e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae549b3335aba4e6f938ce493cc366ca4c90c2c6f60d0306831b19b76dabb6400005183f58c0ae233e2a2b487ef29b461d4f534bd7a6948bfd7bf73a2660640ffc7713c4c003c2a635b9d9192afbe26ce3abe20cf3c144eec1cc89cb4b7ab4ecbe2bf14d835ef567425dbfeca3dd8c05ca757d4da4b693359860c81d6b3897f07a3d5ac036fe90fc72de0483d8bebd71ac54a0ae7f9a95f7c6c9992846a1c06532843bf2954ae42f486ad29238472304cef3d6e3f4c22ac30a85721d6b298fd81dc2ba9d7d1ade4becbe63de5bf3fb94cdf490d1aa15cc95c0e553da73826db7f12f742863ce808200001b0000019b9b42e4648300001b19b76dabb6400000', 8459292122386442947);
INSERT INTO overlane_node.replay VALUES ('\xac42f5aa23f7da65eb432a3c098ea364b270c7b4', '\x87008401546e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae549b3335aba4e6f938ce493cc366ca4c90c2c6f60d0002831b19b76dab9430000e1908015840c7d7893d07221efd68b427e2403068f8056c4ecfa1067a6552817f00bb7daaf6db1416564b17a8a12fac9440fa4c85c3370c89f8a6955bf73ac49a2ab1623876808200001b0000019b76e40579', 4058600077319970813);


INSERT INTO overlane_node.replay_names VALUES ('\x5d153e75bba00772df51d1c0740e15663f840566');
INSERT INTO overlane_node.replay_names VALUES ('\xa50f1e4f07924ec95e10bf3fe1766c49feda7147');
INSERT INTO overlane_node.replay_names VALUES ('\xac42f5aa23f7da65eb432a3c098ea364b270c7b4');
INSERT INTO overlane_node.replay_names VALUES ('\xe0bb0e3afd8960c64c2b7436a17e499253cd0ccf');
INSERT INTO overlane_node.replay_names VALUES ('\x7c76f6175e6b713fc8aa3ec46743e719daa2b847');
INSERT INTO overlane_node.replay_names VALUES ('\x73ddf0dedc2a6311f05f5dc666a01d59f638d9a4');


INSERT INTO overlane_node.sql_messages VALUES (1, 0, 1990509960332050264, 4, '2026-01-01 00:00:05.809+00', '7a9417d3bee2fd64b945c8c5-3', '6e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae', '\x6669727374', NULL, NULL, NULL);
INSERT INTO overlane_node.sql_messages VALUES (1, 0, 1990509960332050264, 5, '2026-01-01 00:00:06.046+00', '7a9417d3bee2fd64b945c8c5-4', '6e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae', '\x7365636f6e64', NULL, NULL, NULL);


INSERT INTO overlane_node.sql_namespaces OVERRIDING SYSTEM VALUE VALUES (1, 'orders', true, 5, 5, '{7a9417d3bee2fd64b945c8c5-4}');


INSERT INTO overlane_node.sql_parked VALUES (1, 5, 1990509960332050264, 2, '2026-01-01 00:00:05.356+00', '7a9417d3bee2fd64b945c8c5-1', '6e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae', '\x7061726b6564', NULL, '2026-12-26 08:24:46.901943+00', 'no such account');
INSERT INTO overlane_node.sql_parked VALUES (1, 5, 1990509960332050264, 3, '2026-01-01 00:00:05.624+00', '7a9417d3bee2fd64b945c8c5-2', '6e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae', '\x646973636172646564', NULL, '2026-12-26 08:24:48.443954+00', 'no such account');


INSERT INTO overlane_node.sql_sends OVERRIDING SYSTEM VALUE VALUES (1, '2026-12-26 08:24:45.499155+00', '2027-01-02 08:24:45.499155+00', '6e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae', 'text', NULL, 'delivered', '\x164a219d3511d705d22291fdce71438d826d5b363c28b5456a99ac8b26341768', '3963bdd5-fa07-47b0-8243-6cf4d537e7ad', NULL, 'delivered', '3aae827486770d1d3ad44aaf-0', NULL, 1, '2026-12-26 08:24:45.580422+00');
INSERT INTO overlane_node.sql_sends OVERRIDING SYSTEM VALUE VALUES (3, '2026-12-26 08:24:46.354657+00', '2027-01-02 08:24:46.354657+00', '6e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae', 'text', NULL, 'queued', '\xe0f258b7fb3f0a46e5a7a474929d5fc75ed393df124f1f74b4d9400014236cd9', '93ea46e5-98ac-4f94-baab-0ddb7cc9443b', NULL, 'queued', '3aae827486770d1d3ad44aaf-1', NULL, NULL, NULL);
INSERT INTO overlane_node.sql_sends OVERRIDING SYSTEM VALUE VALUES (2, '2026-12-26 08:24:46.135627+00', '2026-12-26 08:24:47.135627+00', '0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f', 'text', NULL, 'expired', '\xdb8ce78e397f45695d3392e64acdc6e448f58b7f6d0aa707be620b04cad0fd22', '5b15912d-6d07-487f-9de7-dc11499b6138', NULL, 'expired', '394d038ffac64b26e18d3a2a-0', NULL, 1, '2026-12-26 08:24:47.53693+00');
INSERT INTO overlane_node.sql_sends OVERRIDING SYSTEM VALUE VALUES (4, '2026-12-26 08:24:48.298805+00', '2027-01-02 08:24:48.298805+00', '6e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae', 'text', NULL, 'pending', '\xbfcc16d37dd765e0dc37e4b7921c694030d230443920e74cbe296ebadc4b56fe', '5cd9ee12-9f7d-451c-af8a-bdce66936092', '\x70656e64696e67', 'pending', NULL, NULL, NULL, NULL);
INSERT INTO overlane_node.sql_sends OVERRIDING SYSTEM VALUE VALUES (5, '2026-12-26 08:24:48.57623+00', '2027-01-02 08:24:48.57623+00', '6e7ed90d0ddffd61c8ed64a0b9dd4f91e2c049ae', 'text', 'reply.txt', NULL, NULL, '2a448630-2f7e-46d0-a239-8bd350781853', '\x776974682061206e616d65', 'pending', NULL, NULL, NULL, NULL);


INSERT INTO overlane_node.writers VALUES ('schema', 6413947722748286973, 2);
INSERT INTO overlane_node.writers VALUES ('sql-route', 4761536370050647921, 1);
INSERT INTO overlane_node.writers VALUES ('references', 8535455528553857249, 0);
INSERT INTO overlane_node.writers VALUES ('documents', 3548560451199210316, 2);
INSERT INTO overlane_node.writers VALUES ('groups', 3924737835907609944, 2);
INSERT INTO overlane_node.writers VALUES ('sql-receive-1', 1748798602147422197, 5);
INSERT INTO overlane_node.writers VALUES ('replay', 2916878760837067090, 12);
INSERT INTO overlane_node.writers VALUES ('mail', 4142380079997592022, 3);
INSERT INTO overlane_node.writers VALUES ('queues', 8456885859896878448, 17);
INSERT INTO overlane_node.writers VALUES ('sql-send', 1222919788543376330, 7);


SELECT pg_catalog.setval('overlane_node.sql_delivered', 1, true);


SELECT pg_catalog.setval('overlane_node.sql_failed', 1, true);


SELECT pg_catalog.setval('overlane_node.sql_namespaces_id_seq', 1, true);


SELECT pg_catalog.setval('overlane_node.sql_sends_full', 0, false);


SELECT pg_catalog.setval('overlane_node.sql_sends_ticket_seq', 5, true);


SELECT pg_catalog.setval('overlane_node.sql_turn_1', 1990509960332050264, true);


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


ALTER TABLE ONLY overlane_node.queues
    ADD CONSTRAINT queues_pkey PRIMARY KEY (key);


ALTER TABLE ONLY overlane_node.refs
    ADD CONSTRAINT refs_pkey PRIMARY KEY (key);


ALTER TABLE ONLY overlane_node.replay_names
    ADD CONSTRAINT replay_names_pkey PRIMARY KEY (key);


ALTER TABLE ONLY overlane_node.replay
    ADD CONSTRAINT replay_pkey PRIMARY KEY (key);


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


CREATE INDEX sql_parked_id_idx ON overlane_node.sql_parked USING btree (id);


CREATE UNIQUE INDEX sql_sends_destination_key_idx ON overlane_node.sql_sends USING btree (destination, key) WHERE (key IS NOT NULL);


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


REVOKE ALL ON FUNCTION overlane.parked() FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane.receive(namespace text, max_count integer) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane.retry(id text) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane.send(destination text, body bytea, namespace text, key text, ttl interval, file_name text) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane.send_status(ticket bigint, OUT state text, OUT final boolean, OUT message_id text, OUT problem text) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane.send_text(destination text, body text, namespace text, key text, ttl interval) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.acquire(new_holder bigint, new_name text, ttl_ms bigint) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.end_sessions(pattern text) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.fence(writer text, own_token bigint) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.open_writer(own_holder bigint, writer text, new_token bigint) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.renew(own_holder bigint, ttl_ms bigint) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.require_fsync() FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.sql_append(space integer, ids text[], senders text[], lanes bigint[], received_ms bigint[], file_names text[], bodies bytea[]) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.sql_check_count(count integer) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.sql_check_room(target text, new_ticket bigint, bytes integer) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.sql_check_send(destination text, body bytea, namespace text, key text, ttl interval, file_name text) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.sql_pending(skipped text[], max_count integer, max_bytes integer) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.sql_raise(state text, code text, cause text, remedy text) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.sql_record(tickets bigint[], states text[], finals boolean[], ids text[], problems text[]) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.sql_route(names text[], failures integer) FROM PUBLIC;


REVOKE ALL ON FUNCTION overlane_node.sql_unpark(message text) FROM PUBLIC;


-- PostgreSQL database dump complete
