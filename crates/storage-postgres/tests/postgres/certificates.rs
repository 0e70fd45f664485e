//! The certificates that the node accepts, compared with those that `psql` does.

use std::process::Command;

use overlane_storage_postgres::testkit::TestServer;
use overlane_storage_postgres::{Cause, DatabaseUrl};

use crate::support::{eventually, refused};

/// Without extensions, OpenSSL 3.0 issues version 1 certificates.
const CERTIFY: &str = r#"
    issue() { # name, issuer, days, extensions, curve, digest
        openssl req -new -nodes -newkey ec -pkeyopt "ec_paramgen_curve:${5:-P-256}" \
            -subj "${subject:-/O=$1/CN=localhost}" -keyout "$1.key" -out "$1.csr"
        local options=(-CA "$2.crt" -CAkey "$2.key" -CAcreateserial)
        [ "$1" != "$2" ] || options=(-signkey "$1.key")
        [ -z "$4" ] || { printf "$4" >extensions; options+=(-extfile extensions); }
        openssl x509 -req -in "$1.csr" -days "$3" "-${6:-sha256}" "${options[@]}" -out "$1.crt"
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

    below() { issue "below-$1" "$1" 30 "$named"; }
    issue bare middle 30 "$named"
    issue old-middle old-root 30 "$authority" && below old-middle
    issue false false 30 'basicConstraints=CA:FALSE\n' && below false
    issue signer signer 30 "${authority}keyUsage=digitalSignature\n" && below signer
    issue clients clients 30 "${authority}extendedKeyUsage=clientAuth\n" && below clients
    issue odd odd 30 "${authority}1.2.3.4=critical,ASN1:NULL\n" && below odd
    issue first first 30 '' && below first
    issue client first 30 ''
    issue short short 30 'basicConstraints=CA:TRUE,pathlen:0\n'
    issue long short 30 "$authority" && below long
    issue servers servers 30 "${authority}extendedKeyUsage=serverAuth\n"
    issue plain-server servers 30 ''
    issue local local 30 "${authority}nameConstraints=permitted;DNS:localhost\n" && below local
    issue plain-local local 30 ''
    subject=/CN=db.other issue outside local 30 'subjectAltName=IP:127.0.0.1\n'
    issue foreign foreign 30 "${authority}nameConstraints=permitted;DNS:other\n" && below foreign
    issue marked root 30 "$authority$named"
    issue unusable root 30 "${named}keyUsage=cRLSign\n"
    issue netscape root 30 "${named}nsCertType=client\n"
    issue numeric root 30 'subjectAltName=DNS:127.0.0.1\n'
    issue wild root 30 'subjectAltName=DNS:*.db.test\n'
    issue hashed root 30 "$named" P-256 sha512
    subject=/O=root/CN=localhost issue twin twin 30 "$authority"
    issue deep0 root 30 "$authority"
    for n in 1 2 3 4 5 6; do issue deep$n deep$((n - 1)) 30 "$authority"; done
    below deep5 && below deep6
    cat root.crt deep?.crt >deep-bundle.crt
    cat root.crt middle.crt >bundle.crt
    cat old-root.crt old-middle.crt >old-bundle.crt
    cat long.crt >>below-long.crt

    ca() { openssl ca -config ca.conf -cert "$1.crt" -keyfile "$1.key" "${@:2}"; }
    printf '[users]\nissuingDistributionPoint=critical,onlyuser:TRUE\n[keyed]\nauthorityKeyIdentifier=keyid\n' >>ca.conf
    ca middle -gencrl -out middle.crl
    ca twin -gencrl -out twin.crl
    ca root -gencrl -crlexts users -out users.crl
    ca root -gencrl -crlexts keyed -out keyed.crl
    ca root -gencrl -crl_lastupdate 20900101000000Z -crl_nextupdate 20910101000000Z -out early.crl
    ca root -gencrl -crl_lastupdate 20200101000000Z -crl_nextupdate 20210101000000Z -out late.crl
    ca middle -gencrl -crlexts users | cat - root.crl >both.crl
    ca root -revoke middle.crt
    ca root -gencrl | cat - middle.crl >no-middle.crl
    ca root -revoke root.crt
    ca root -gencrl -out no-root.crl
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
    admin
        .batch(&format!("ALTER SYSTEM SET ssl_ca_file = '{dir}/first.crt'"))
        .unwrap();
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
    let list = |name: &str| format!("&sslcrl={dir}/{name}.crl");
    let port = std::fs::read_to_string(server.dir().join("port")).unwrap();
    let host = |name: &str| format!("&host={name}&port={}", port.trim());
    let only_psql_accepts = ["hashed", "plain-local", "below-deep6"];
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
        ("bare", "bundle", "", None),
        ("bare", "middle", "", Some("self-signed root")),
        ("bare", "bare", "", Some("self-signed root")),
        ("bare", "bundle", &list("both"), None),
        ("bare", "bundle", &list("no-middle"), Some("revoked")),
        ("bare", "bundle", &list("middle"), Some("no current")),
        ("plain", "root", &list("keyed"), None),
        ("plain", "root", &list("no-root"), Some("revoked")),
        ("plain", "root", &list("twin"), Some("no current")),
        ("plain", "root", &list("users"), Some("no current")),
        ("plain", "root", &list("early"), Some("no current")),
        ("plain", "root", &list("late"), Some("no current")),
        ("plain", "twin", "", Some("no authority")),
        ("below-old-middle", "old-bundle", "", Some("expired")),
        ("below-false", "false", "", Some("CA:TRUE")),
        ("below-signer", "signer", "", Some("keyCertSign")),
        ("below-clients", "clients", "", Some("serverAuth")),
        ("below-odd", "odd", "", Some("critical")),
        ("below-first", "first", "", None),
        ("below-long", "short", "", Some("pathlen")),
        ("below-local", "local", "", None),
        ("below-foreign", "foreign", "", Some("permit")),
        ("below-deep5", "deep-bundle", "", None),
        ("below-deep6", "deep-bundle", "", Some("shorten")),
        ("outside", "local", &host("127.0.0.1"), Some("constrains")),
        ("plain-local", "local", "", Some("subjectAltName")),
        ("plain-server", "servers", "", None),
        ("marked", "root", "", None),
        ("unusable", "root", "", Some("digitalSignature")),
        ("netscape", "root", "", Some("nsCertType")),
        ("numeric", "root", &host("127.0.0.1"), None),
        ("wild", "root", &host("a.db.test"), None),
        ("wild", "root", &host("a.b.db.test"), Some("name")),
        ("hashed", "root", "", Some("SHA-256")),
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
        let psql_accepts = refusal.is_none() || only_psql_accepts.contains(&name);
        assert_eq!(
            psql.status.success(),
            psql_accepts,
            "{name}{more}: {psql:?}"
        );
        let connected = url.parse::<DatabaseUrl>().unwrap().connect("test");
        match refusal {
            None => assert!(connected.is_ok(), "{name}{more}: {connected:?}"),
            Some(cause) => {
                let text = refused(Cause::Tls, connected);
                assert!(text.contains(cause), "{name}: {text}");
            }
        }
    }

    let as_client = |key: &str| {
        let query = format!("sslmode=require&sslcert={dir}/client.crt&sslkey={dir}/{key}.key");
        let url: DatabaseUrl = format!("{}?{query}", server.url()).parse().unwrap();
        url.connect("test")
    };
    let sql = "SELECT client_dn FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
    let rows = as_client("client").unwrap().query(sql, &[]).unwrap();
    assert_eq!(rows[0].get::<_, &str>(0), "/O=client/CN=localhost");
    assert!(refused(Cause::Tls, as_client("plain")).contains("first certificate"));
    assert!(refused(Cause::Tls, as_client("large")).contains("P-384"));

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
