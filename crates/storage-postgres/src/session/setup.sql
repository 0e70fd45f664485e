-- First, because the statements below resolve names too.
SET statement_timeout = 0;
SET search_path = pg_catalog, pg_temp;
-- The node has deadlines of its own. This one only ends a statement that it has abandoned.
SET lock_timeout = '30s';
SET idle_in_transaction_session_timeout = 0;
SET default_transaction_isolation = 'read committed';
-- A warning is the only sign that a commit did not reach the synchronous replica.
SET client_min_messages = warning;
-- An error instead of missing rows.
SET row_security = off;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SET array_nulls = on;
SET TimeZone = 'UTC';
SET DateStyle = 'ISO';
SET IntervalStyle = postgres;
SET default_table_access_method = heap;
SET plpgsql.extra_errors = 'none';
SET plpgsql.extra_warnings = 'none';
SET jit = off;
SET max_parallel_workers_per_gather = 0;
-- Also set if it is right already, so that a reload of the server's configuration cannot lower it.
SELECT set_config('synchronous_commit',
    CASE current_setting('synchronous_commit') WHEN 'remote_apply' THEN 'remote_apply' ELSE 'on' END, false);
-- Older servers lack these.
SELECT set_config(name, '0', false) FROM unnest(ARRAY['idle_session_timeout', 'transaction_timeout']) name
WHERE current_setting(name, true) IS NOT NULL;
