//! Applications on a node in PostgreSQL.

use super::{Peer, Service, eventually, ok, recv};

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn sql_applications_are_isolated() {
    let (peer, mut service) = (Peer::new(), Service::new());
    ok(&peer.place, "app add logs --queue-max-bytes 16KiB");
    service.start(&[&peer], &[]);
    ok(&service.place, "app add logs --outbox-max-bytes 32KiB");
    ok(&service.place, "app add tele");
    service.start(&[&peer], &["postgres.namespaces=tele.*"]);
    eventually(|| service.holds("SELECT count(*) = 2 FROM overlane_node.sql_apps"));

    let to = peer.daemon.did();
    service.query(&format!(
        "SELECT overlane.send_text('{to}', rpad(n::text, 1000), 'logs.db', n::text)::text FROM generate_series(1, 100) n"
    ));
    eventually(|| service.holds("EXISTS (SELECT FROM overlane_node.sql_congested)"));
    let send = format!("SELECT overlane.send('{to}', '', 'logs')");
    let refused = service.database.session().batch(&send);
    assert!(refused.is_err_and(|error| error.to_string().contains("delivery/outbox_full")));
    for namespace in ["tele", "text"] {
        let ticket = service.send(to, &format!("'{namespace}', '{namespace}', '1'"));
        assert_eq!(service.outcome(&ticket), "delivered");
        ok(
            &peer.place,
            &format!("recv --namespace {namespace} --count 1"),
        );
    }
    let logs: Vec<_> = (1..=100).map(|number| format!("{number:<1000}")).collect();
    let received = ok(
        &peer.place,
        "recv --namespace logs.* --count 100 --timeout 90s",
    );
    assert!(received.out.lines().eq(&logs));

    peer.send(&service, "tele.eu", "reading\n");
    peer.send(&service, "telex", "other\n");
    assert_eq!(recv(&service.place, 1), ["other"]);
    eventually(|| service.holds("SELECT body = 'reading' FROM overlane.receive('tele.*')"));
    let refused = service
        .place
        .overlane(["recv", "--namespace", "tele.eu", "--json"]);
    refused.is_refused(2, "delivery/routed_to_sql");
}
