//! The certificates that the node accepts, compared with those that `psql` does.

use std::process::Command;

use overlane_storage_postgres::testkit::TestServer;
use overlane_storage_postgres::{Cause, DatabaseUrl};

use crate::support::{eventually, refused};

/// Without extensions, OpenSSL 3.0 issues version 1 certificates.
const CERTIFY: &str = r#"
    issue() { # name, issuer, days, extensions, curve
        openssl req -new -nodes -newkey ec -pkeyopt "ec_paramgen_curve:${5:-P-256}" \
            -subj "/O=$1/CN=localhost" -keyout "$1.key" -out "$1.csr"
        local options=(-CA "$2.crt" -CAkey "$2.key" -CAcreateserial)
        [ "$1" != "$2" ] || options=(-signkey "$1.key")
        [ -z "$4" ] || { printf "$4" >extensions; options+=(-extfile extensions); }
        openssl x509 -req -in "$1.csr" -days "$3" "${options[@]}" -out "$1.crt"
        chmod 600 "$1.key"
    }
    authority='basicConstraints=critical,CA:TRUE\n' named='subjectAltName=DNS:localhost\n'
    issue root root 30 "$authority"
    issue old-root old-root -1 "$authority"
    issue middle root 30 "$authority"
    issue plain root 30 ''
    issue chained middle 30 ''
    issue named root 30 "$named"
    issue forged named 30 ''
    issue misnamed root 30 'subjectAltName=DNS:other\n'
    issue expired root -1 ''
    issue orphan old-root 30 "$named"
    issue own own 30 "$authority$named"
    issue old-own old-own -1 "$authority$named"
    issue large root 30 "$named" P-521
    cat middle.crt >>chained.crt
    cat named.crt >>forged.crt
    printf '[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\ndefault_crl_days=30\n' >ca.conf
    : >index
    openssl ca -config ca.conf -cert root.crt -keyfile root.key -revoke named.crt
    openssl ca -config ca.conf -cert root.crt -keyfile root.key -gencrl -out root.crl
    chown --reference=data ./*.key
"#;

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn interop_certificates_are_accepted_as_by_psql() {
    let server = TestServer::create();
    let dir = server.dir().display();
    let made = Command::new("bash")
        .args(["-ec", CERTIFY])
        .current_dir(server.dir())
        .output();
    assert!(made.as_ref().unwrap().status.success(), "{made:?}");
    let plain: DatabaseUrl = format!("{}?sslmode=disable", server.url()).parse().unwrap();
    let mut admin = plain.connect("test").unwrap();
    let mut serve = |name: &str| {
        let file = |kind: &str| format!("{dir}/{name}.{kind}");
        for (setting, kind) in [("ssl_cert_file", "crt"), ("ssl_key_file", "key")] {
            admin
                .batch(&format!("ALTER SYSTEM SET {setting} = '{}'", file(kind)))
                .unwrap();
        }
        admin.batch("SELECT pg_reload_conf()").unwrap();
        let mut current = || admin.query("SHOW ssl_key_file", &[]).unwrap()[0].get::<_, String>(0);
        eventually(|| (current() == file("key")).then_some(()));
    };
    let crl = format!("&sslcrl={dir}/root.crl");
    for (name, root, more, refusal) in [
        ("plain", "root", "", None),
        ("plain", "root", "&ssl_max_protocol_version=TLSv1.2", None),
        ("plain", "root", &*crl, None),
        ("plain", "own", "", Some("no authority")),
        ("chained", "root", "", None),
        ("named", "root", &*crl, Some("revoked")),
        ("forged", "root", "", Some("no authority")),
        ("misnamed", "root", "", Some("name")),
        ("expired", "root", "", Some("expired")),
        ("orphan", "old-root", "", Some("expired")),
        ("own", "own", "", None),
        ("old-own", "old-own", "", Some("expired")),
    ] {
        serve(name);
        let url = server.url().replace("127.0.0.1", "localhost");
        let url = format!(
            "{url}?hostaddr=127.0.0.1&sslmode=verify-full&sslrootcert={dir}/{root}.crt{more}"
        );
        let psql = Command::new("psql")
            .args(["-Xc", "", &url])
            .output()
            .unwrap();
        assert_eq!(psql.status.success(), refusal.is_none(), "{name}: {psql:?}");
        let connected = url.parse::<DatabaseUrl>().unwrap().connect("test");
        match refusal {
            None => assert!(connected.is_ok(), "{name}{more}: {connected:?}"),
            Some(cause) => {
                let text = refused(Cause::Tls, connected);
                assert!(text.contains(cause), "{name}: {text}");
            }
        }
    }

    let url: DatabaseUrl = server.url().parse().unwrap();
    for (name, is_encrypted) in [("large", false), ("plain", true)] {
        serve(name);
        let sql = "SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
        let rows = url.connect("test").unwrap().query(sql, &[]).unwrap();
        assert_eq!(
            (rows[0].get(0), url.tls_failure().is_none()),
            (is_encrypted, is_encrypted)
        );
    }
}
