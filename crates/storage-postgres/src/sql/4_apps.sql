-- Each application has its own idempotency keys, and waits for no other's sends.
--
-- A lane is a destination followed by an application's name in hexadecimal. Names are in UTF-8, and
-- the undeclared namespaces have the empty one.

-- The active node's copy of its declarations.
CREATE TABLE overlane_node.sql_apps (name bytea PRIMARY KEY);

CREATE FUNCTION overlane_node.sql_app(namespace text) RETURNS bytea
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN coalesce((SELECT a.name FROM overlane_node.sql_apps a
        WHERE position(a.name || '.'::bytea IN convert_to(namespace || '.', 'UTF8')) = 1 LIMIT 1), '');
END $$;

-- The application at the time of the send. The outbox recognises a repeat from before a change.
ALTER TABLE overlane_node.sql_sends ADD app bytea NOT NULL DEFAULT '';
DROP INDEX overlane_node.sql_sends_destination_key_idx;
CREATE UNIQUE INDEX ON overlane_node.sql_sends (destination, key, app) WHERE key IS NOT NULL;
