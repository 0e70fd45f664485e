//! Replaces a fleet's collector with the runbook's own commands. Every reading must arrive once and in order.

use super::{Block, blocks, read_page, run};

/// `late` joins after the backup. Readings 1 to 5 reach the old collector, and 6 to 20 wait for the new one.
const BEFORE: &str = r#"
retry() { for _ in $(seq 600); do "$@" >/dev/null 2>&1 && return; sleep 0.2; done; "$@"; }
shows() { local output; output=$(overlane --home "${@:2}") && grep "$1" <<<"$output"; }
measure() { for home in early late; do seq -f "$home %g" $1 $2 | overlane --home $home send collector --lines; done; }
overlane --home old start --private --profile server --listen 0.0.0.0:7420 --name collector
overlane --home old member recovery-key recovery.key
ticket=$(overlane --home old invite --uses 9 --shared --confined --tag sensor)
overlane --home early start --listen 127.0.0.1:0 --leaf --name early $ticket
overlane --home old backup backup
overlane --home late start --listen 127.0.0.1:0 --leaf --name late $ticket
PREPARE
measure 1 5
overlane --home old recv --count 10 --timeout 90 >readings
for home in early late; do retry shows 'no messages' $home outbox list; done
overlane --home old stop
measure 6 20
"#;

const AFTER: &str = r#"
export OVERLANE_HOME=new
measure 21 22 >/dev/null
overlane recv --count 34 --timeout 90 >>readings
for home in early late; do
  diff <(seq -f "$home %g" 22) <(grep $home readings)
  retry shows 'no messages' $home outbox list
  retry shows "^$home .*tags sensor" new member list
done
overlane send --tag sensor calibrate >/dev/null
for home in early late; do overlane --home $home recv --count 1 --timeout 90; done
overlane --home shelf start --listen 127.0.0.1:0 --leaf $ticket >/dev/null
overlane --home shelf send collector last >/dev/null
overlane recv --count 1 --timeout 90
overlane config show | grep ^profile
"#;

fn replace_collector(heading: &str, prepare: &str) {
    let page = read_page("docs/guides/runbook.md");
    let (_, section) = page.split_once(&format!("\n### {heading}\n")).unwrap();
    let mut steps = blocks(section.split("\n##").next().unwrap());
    for step in &mut steps {
        let (place, commands) = step.commands.split_once('\n').unwrap();
        let (homes, wait) = match place {
            "# On the new collector" | "# On the standby" => ("new", ""),
            "# On each device" => ("early late", ""),
            "# On each device, once it has linked" => (
                "early late",
                "retry overlane outbox read --to collector-old",
            ),
            other => panic!("{other}"),
        };
        let commands = commands
            .lines()
            .map(|line| match line.starts_with("overlane invite") {
                true => format!(
                    "ticket=$({})\n",
                    line.replace("URL", "http://127.0.0.1:7420")
                ),
                false => {
                    line.replace("TICKET", "$ticket")
                        .replace("BACKUP", "backup")
                        .replace("/media/usb/", "")
                        + "\n"
                }
            });
        let commands = String::from_iter(commands);
        step.commands =
            format!("for home in {homes}; do export OVERLANE_HOME=$home\n{wait}\n{commands}done");
    }
    steps.insert(
        0,
        Block {
            commands: BEFORE.replace("PREPARE", prepare),
            printed: None,
        },
    );
    let printed = Some("calibrate\ncalibrate\nlast\nprofile … \"server\"".to_owned());
    steps.push(Block {
        commands: AFTER.to_owned(),
        printed,
    });
    run(&steps);
}

#[test]
#[ignore = "slow"]
fn cli_a_collector_is_replaced_from_a_backup() {
    replace_collector("From a backup", "");
}

#[test]
#[ignore = "slow"]
fn cli_a_collector_is_replaced_with_the_recovery_key() {
    let standby =
        "overlane --home new start --listen 127.0.0.1:0 $(overlane --home old invite standby)
        retry shows ' member ' new member list";
    replace_collector("With the recovery key", standby);
}

#[test]
#[ignore = "slow"]
fn cli_a_collector_is_replaced_with_a_new_key() {
    replace_collector("With a new key", "");
}
