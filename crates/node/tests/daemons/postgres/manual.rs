//! Runs the commands of docs/guides/postgres.md and docs/guides/postgres-sql.md, with the roles that they create.

use std::path::{Path, PathBuf};
use std::process::Command;

use overlane_storage_postgres::testkit::TestServer;

use super::*;

/// `sudo -u postgres` stands for the server's superuser, who answers every prompt with PASSWORD.
/// Without a terminal, the prompts read standard input.
const PRELUDE: &str = r#"
    python3 -c 'import psycopg' 2>/dev/null || PATH=/usr/bin:$PATH
    overlane() { "$PROGRAM" "$@"; }
    sudo() { printf 'PASSWORD\nPASSWORD\n' | PGUSER=postgres PGPASSWORD=$SUPERUSER setsid -w "${@:3}"; }
    trap 'kill $(jobs -p) 2>/dev/null || true' EXIT
"#;

struct Manual {
    server: TestServer,
    place: Place,
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

impl Manual {
    fn server_file(&self, name: &str) -> String {
        let text = fs::read_to_string(self.server.dir().join(name));
        text.expect("a file").trim().to_owned()
    }

    /// A page's blocks in `language`, with this server in place of the example's.
    fn blocks<const N: usize>(&self, page: &str, language: &str) -> [String; N] {
        let text = crate::cli_tour::example_page(&format!("docs/guides/{page}"));
        let (host, ca) = (
            format!("127.0.0.1:{}", self.server_file("port")),
            self.server.dir().join("ca.crt"),
        );
        let text = text.replace("db.example", &host);
        let text = text.replace("/etc/overlane/db-ca.crt", &ca.to_string_lossy());
        let blocks = text.split("```").skip(1).step_by(2);
        let blocks = blocks.filter_map(|it| it.strip_prefix(language)?.strip_prefix('\n'));
        let blocks: Vec<_> = blocks.map(str::to_owned).collect();
        blocks.try_into().expect("the blocks that this test runs")
    }

    /// Returns the standard output.
    fn shell(&self, script: &str, variables: &[(&str, &str)]) -> String {
        let mut command = Command::new("bash");
        command.args(["-ec", &format!("{PRELUDE}{script}")]);
        let overlane = self.place.command([""; 0]);
        for (name, value) in overlane.get_envs() {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        command
            .current_dir(root())
            .env("PROGRAM", overlane.get_program())
            .env("SUPERUSER", self.server_file("password"))
            .env("PGHOST", "127.0.0.1")
            .env("PGPORT", self.server_file("port"));
        let done = command.envs(variables.iter().copied()).output();
        let done = done.expect("a process");
        assert!(done.status.success(), "{script}: {done:?}");
        String::from_utf8(done.stdout).expect("text")
    }

    fn configure(&self, lines: &str) {
        let path = self.place.home().join("config.toml");
        let text = fs::read_to_string(&path).expect("the configuration");
        fs::write(path, format!("{text}{lines}")).expect("written");
    }
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn cli_the_manual_works_as_printed() {
    let manual = Manual {
        server: TestServer::create(),
        place: Place::new(),
    };
    let [set_up, migrate, recover] = manual.blocks("postgres.md", "sh");
    let [url_line] = manual.blocks("postgres.md", "toml");
    let [create_worker, ledger, transfer] = manual.blocks("postgres-sql.md", "sh");
    let [namespaces] = manual.blocks("postgres-sql.md", "toml");
    let [handle, grants] = manual.blocks("postgres-sql.md", "sql");
    let url = url_line.split('"').nth(1).expect("a URL");
    let psql = |url: &str, sql: &str| {
        let script = r#"psql -XAtq -v ON_ERROR_STOP=1 "$URL" <<<"$SQL""#;
        manual.shell(script, &[("URL", url), ("SQL", sql)])
    };

    manual.shell(&set_up, &[]);
    manual.configure(&url_line);
    manual.configure(&namespaces.replace("\"]", "\", \"ledger\"]"));
    let peer = Place::with_node();
    let other = peer.daemon();
    ok(&manual.place, &format!("peer add {}", other.url()));
    let mut running =
        Running::of(
            manual
                .place
                .command(["run", "--json", "--set", "listen=127.0.0.1:0"]),
        );
    let up = becomes(&mut running, "active");
    let bank = up["did"].as_str().expect("a DID");

    manual.shell(&create_worker, &[]);
    psql(url, &grants);
    psql(
        url,
        "CREATE TABLE orders (sender text, body text); GRANT INSERT ON public.orders TO worker",
    );
    ok(
        &peer,
        &format!("send {bank} --namespace orders tea --wait 90s"),
    );
    eventually(|| !psql(url, "SELECT next_id FROM overlane.backlog()").is_empty());
    // psql handles the one row through its variables.
    let handle = handle.replace("('orders');", "('orders') \\gset");
    psql(&url.replace("overlane_daemon", "worker"), &handle);
    assert_eq!(psql(url, "SELECT body FROM orders"), "tea\n");
    assert_eq!(ok(&peer, "recv --count 1 --timeout 90s").out, "accepted\n");

    let home = peer.home().display().to_string();
    let script = format!("{ledger}export OVERLANE_HOME=$OTHER\n{transfer}");
    let answer = manual.shell(&script, &[("URL", url), ("BANK", bank), ("OTHER", &home)]);
    assert!(answer.ends_with("r1 paid\n"), "{answer}");

    assert_eq!(running.terminate(), Some(0));
    manual.shell(&recover, &[]);
    manual.shell(&migrate, &[]);
    assert!(manual.place.home().join("queues").exists());
}
