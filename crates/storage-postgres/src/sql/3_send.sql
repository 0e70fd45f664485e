-- Applications send messages in their own transactions.
--
-- A send is a row in state 'pending'. The active node puts it in its outbox under an idempotency key,
-- and then records the outbox's state of it. Tickets can commit out of order, so the node selects rows
-- by their state and never by a high-water mark.

CREATE TABLE overlane_node.sql_sends (
    ticket bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    sent_at timestamptz NOT NULL,
    expires_at timestamptz NOT NULL,
    destination text COLLATE "C" NOT NULL,
    namespace text NOT NULL,
    file_name text,
    -- The application's idempotency key, and a hash of the content that it stands for.
    key text COLLATE "C",
    content bytea,
    -- The idempotency key if the application gave none. Unlike a ticket, it is unique across databases.
    nonce uuid NOT NULL DEFAULT gen_random_uuid(),
    -- NULL once the outbox has it.
    body bytea,
    state text NOT NULL DEFAULT 'pending',
    message_id text,
    problem text,
    -- Numbers the delivered sends, and separately the failed ones, in the order in which they ended.
    ended bigint,
    ended_at timestamptz
) WITH (autovacuum_vacuum_scale_factor = 0.02);
CREATE INDEX ON overlane_node.sql_sends (ticket) WHERE state = 'pending';
CREATE INDEX ON overlane_node.sql_sends (ticket) WHERE state = 'queued';
CREATE INDEX ON overlane_node.sql_sends (ended) WHERE state = 'delivered';
CREATE INDEX ON overlane_node.sql_sends (ended) WHERE state <> 'delivered' AND ended IS NOT NULL;
CREATE UNIQUE INDEX ON overlane_node.sql_sends (destination, key) WHERE key IS NOT NULL;

CREATE SEQUENCE overlane_node.sql_delivered;
CREATE SEQUENCE overlane_node.sql_failed;

-- 1 while the pending sends are at their limit. A sequence, so that the refused send's rollback keeps it.
CREATE SEQUENCE overlane_node.sql_sends_full MINVALUE 0 MAXVALUE 1;

-- Destinations for which the node takes no more sends at present.
CREATE TABLE overlane_node.sql_congested (destination text COLLATE "C" PRIMARY KEY);

CREATE FUNCTION overlane_node.sql_check_send(
    destination text, body bytea, namespace text, key text, ttl interval, file_name text
) RETURNS void
LANGUAGE plpgsql AS $$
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

-- A shared counter would serialise all sending transactions. The pending sends are counted instead,
-- but only for a sample of small sends while they are below the limit.
CREATE FUNCTION overlane_node.sql_check_room(target text, new_ticket bigint, bytes integer) RETURNS void
LANGUAGE plpgsql AS $$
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

CREATE FUNCTION overlane.send(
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

CREATE FUNCTION overlane.send_text(
    destination text, body text, namespace text DEFAULT 'text', key text DEFAULT NULL, ttl interval DEFAULT '7 days'
) RETURNS bigint
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    RETURN overlane.send(destination, convert_to(body, 'UTF8'), namespace, key, ttl);
END $$;

CREATE FUNCTION overlane.send_status(ticket bigint, OUT state text, OUT final boolean, OUT message_id text, OUT problem text)
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    SELECT s.state, s.ended IS NOT NULL, s.message_id, s.problem INTO state, final, message_id, problem
    FROM overlane_node.sql_sends s WHERE s.ticket = send_status.ticket;
    IF NOT FOUND THEN
        PERFORM overlane_node.sql_raise('invalid_parameter_value', 'sql/unknown_ticket',
            format('no send has the ticket %s', coalesce(ticket::text, 'NULL')),
            'Its transaction has not committed, or its outcome is no longer kept.');
    END IF;
END $$;

-- One writer assigns `ended`, so the numbers commit in order and a reader can resume after the last that it saw.
CREATE FUNCTION overlane.failed_sends(after bigint DEFAULT 0, max_count integer DEFAULT 100)
RETURNS TABLE (number bigint, ticket bigint, destination text, key text, state text, message_id text, problem text, ended_at timestamptz)
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
    SELECT overlane_node.sql_check_count(max_count);
    SELECT s.ended, s.ticket, s.destination, s.key, s.state, s.message_id, s.problem, s.ended_at
    FROM overlane_node.sql_sends s
    WHERE s.state <> 'delivered' AND s.ended IS NOT NULL AND s.ended > coalesce(after, 0) ORDER BY s.ended LIMIT max_count
$$;

-- Called by the node: the oldest pending sends. `remaining_ms` is not positive for an expired one.
CREATE FUNCTION overlane_node.sql_pending(skipped text[], max_count integer, max_bytes integer)
RETURNS TABLE (ticket bigint, destination text, namespace text, file_name text, key text, body bytea, age_ms bigint, remaining_ms bigint)
LANGUAGE sql SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
    SELECT s.ticket, s.destination, s.namespace, s.file_name, coalesce(s.key, 'sql/' || s.nonce), s.body,
        (extract(epoch FROM now() - s.sent_at) * 1000)::bigint,
        ceil(extract(epoch FROM s.expires_at - greatest(now(), s.sent_at)) * 1000)::bigint
    FROM (
        SELECT *, sum(octet_length(body)) OVER (ORDER BY ticket ROWS UNBOUNDED PRECEDING) - octet_length(body) AS bytes_before
        FROM overlane_node.sql_sends WHERE state = 'pending' AND destination <> ALL (skipped) ORDER BY ticket LIMIT max_count
    ) s WHERE s.bytes_before < max_bytes ORDER BY s.ticket
$$;

-- Called by the node: records the states of sends, and deletes the oldest outcomes.
CREATE FUNCTION overlane_node.sql_record(tickets bigint[], states text[], finals boolean[], ids text[], problems text[]) RETURNS void
LANGUAGE plpgsql SET enable_seqscan = off SET enable_bitmapscan = off SET enable_hashjoin = off SET enable_mergejoin = off SET jit = off AS $$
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

REVOKE ALL ON ALL FUNCTIONS IN SCHEMA overlane, overlane_node FROM PUBLIC;
