-- As in schema 4, but the key of a send that its destination has lost also passes to the repeat.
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
        SELECT s.ticket, s.content, s.state IN ('cancelled', 'expired', 'rejected') OR s.problem IS NOT DISTINCT FROM 'delivery/lost'
        INTO issued, earlier, never_arrives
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
