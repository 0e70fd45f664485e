-- Messages have headers, and a node can send to itself.
--
-- Headers are stored as lines of NAME=VALUE in UTF-8, which a database of any encoding can hold.

ALTER TABLE overlane_node.sql_messages ADD headers bytea;
ALTER TABLE overlane_node.sql_parked ADD headers bytea;
CREATE INDEX ON overlane_node.sql_messages (id) WHERE headers IS NOT NULL;

-- `headers` is NULL once the outbox has them. Their hash is what an idempotency key stands for.
ALTER TABLE overlane_node.sql_sends ADD headers bytea, ADD headers_hash bytea;

-- Called by the node: appends a batch, and records its ids in the same transaction.
DROP FUNCTION overlane_node.sql_append;
CREATE FUNCTION overlane_node.sql_append(
    space integer, ids text[], senders text[], lanes bigint[], received_ms bigint[], file_names text[], bodies bytea[],
    header_lines bytea[] DEFAULT NULL
) RETURNS void
LANGUAGE plpgsql AS $$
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

-- The headers of a waiting or parked message. Values that the database's encoding lacks come in octal escapes.
CREATE FUNCTION overlane.headers(id text) RETURNS jsonb
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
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
END $$;

CREATE FUNCTION overlane.send_with_headers(
    destination text, body bytea, headers jsonb, namespace text DEFAULT 'text', key text DEFAULT NULL,
    ttl interval DEFAULT '7 days', file_name text DEFAULT NULL
) RETURNS bigint
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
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
END $$;

-- As in schema 3, but the destination may be the node itself.
CREATE OR REPLACE FUNCTION overlane_node.sql_check_send(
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

REVOKE ALL ON FUNCTION overlane.headers, overlane.send_with_headers FROM PUBLIC;
