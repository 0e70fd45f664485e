//! The conformance suite of replay stores.

use std::cell::RefCell;
use std::rc::Rc;

use overlane_core::store::testkit::{Budget, OpenStore, Subject, at_once, conformance};
use overlane_core::store::{Change, RecordName, RecordStore, Scan, StoreError};
use overlane_storage_postgres::testkit::TestDatabase;
use overlane_storage_postgres::{Lease, PostgresRecords, Session, State};

/// Sequences are not transactional, so this one counts commits that were rolled back.
const FAIL: &str = "
    CREATE SEQUENCE failures;
    CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$
        BEGIN PERFORM nextval('public.failures'); RAISE 'made to fail'; END $$;
    CREATE CONSTRAINT TRIGGER fail AFTER INSERT OR UPDATE ON overlane_node.replay
        INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION fail()";

#[derive(Clone)]
struct Records(Rc<(Lease, RefCell<Session>, TestDatabase)>);

struct Open(PostgresRecords);

impl Records {
    fn create() -> Self {
        let database = TestDatabase::create();
        let (lease, session) = (database.lease(), database.session());
        Self(Rc::new((lease, session.into(), database)))
    }

    fn sql(&self, sql: &str) {
        self.0.1.borrow_mut().batch(sql).unwrap();
    }

    fn holds(&self, sql: &str) -> bool {
        self.0.1.borrow_mut().query(sql, &[]).unwrap()[0].get(0)
    }
}

impl Subject for Records {
    type Store = Open;

    fn fresh(&self) -> Self {
        let lease = &self.0.0;
        lease.set_state(State::Importing, "a test").unwrap();
        lease.erase().unwrap();
        lease.set_state(State::Serving, "").unwrap();
        self.clone()
    }

    async fn open(&self, budget: Budget) -> Result<Open, StoreError> {
        match budget {
            Budget::Ample => self.0.0.records(),
            Budget::Of { record_bytes, .. } => self.0.0.records_within(record_bytes),
        }
        .map(Open)
    }

    async fn close(&self, _: Open) {}

    async fn crash(&self, _: Open) {
        self.sql("SELECT overlane_node.end_sessions('overlane % replay')");
    }

    async fn damage(&self, name: RecordName) {
        self.sql(&format!(
            "UPDATE overlane_node.replay SET value = CASE WHEN value = '' THEN '\\x01'
                ELSE set_bit(value, 0, 1 - get_bit(value, 0)) END WHERE key = '\\x{name}'"
        ));
    }

    async fn take_away(&self, name: RecordName) {
        self.sql(&format!(
            "DELETE FROM overlane_node.replay WHERE key = '\\x{name}'"
        ));
    }

    async fn misplace(&self, of: RecordName, under: RecordName) {
        self.sql(&format!(
            "UPDATE overlane_node.replay SET (value, checksum) = (
                SELECT value, checksum FROM overlane_node.replay WHERE key = '\\x{of}'
            ) WHERE key = '\\x{under}'"
        ));
    }

    fn reads(&self) -> u64 {
        self.0.0.database().reads()
    }

    fn fail_next_commit(&self) {
        self.sql(FAIL);
    }

    fn heal(&self) -> bool {
        self.sql("DROP FUNCTION fail CASCADE");
        self.holds("SELECT is_called FROM failures")
    }

    async fn keeps(&self, kept: &str) -> bool {
        self.holds(&format!(
            "SELECT EXISTS (SELECT FROM overlane_node.replay_cleared WHERE key = '\\x{kept}')"
        ))
    }

    fn owner(&self) -> Option<u32> {
        Some(std::process::id())
    }
}

impl OpenStore for Open {
    async fn scan(&mut self) -> Result<Scan, StoreError> {
        self.0.scan()
    }

    async fn write(&mut self, batch: &[Change]) -> Result<(), StoreError> {
        self.0.write(batch)
    }

    async fn seal(&mut self) -> Result<(), StoreError> {
        self.0.seal()
    }

    async fn clear(&mut self, name: RecordName) -> Result<String, StoreError> {
        self.0.clear(name).map(|_| name.to_string())
    }
}

macro_rules! laws {
    ($($law:ident)*) => {$(
        #[test]
        #[ignore = "needs PostgreSQL: run scripts/postgres test"]
        fn $law() {
            at_once(conformance::$law(&Records::create())).unwrap();
        }
    )*};
}

laws!(
    law_release law_fail_closed law_isolation law_never_delete law_missing law_own_key
    law_one_scan law_budget law_clear_one law_one_owner
);
