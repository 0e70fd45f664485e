-- No pending send above this ticket has been in the outbox, so the node can submit it at any age.
CREATE TABLE overlane_node.sql_submitted (
    one boolean PRIMARY KEY DEFAULT true CHECK (one),
    ticket bigint NOT NULL,
    -- No pending send entered the outbox before this time.
    since timestamptz NOT NULL DEFAULT 'epoch'
);
INSERT INTO overlane_node.sql_submitted (ticket) SELECT coalesce(max(ticket), 0) FROM overlane_node.sql_sends;
