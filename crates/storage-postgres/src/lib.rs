//! A node's stores in PostgreSQL.
