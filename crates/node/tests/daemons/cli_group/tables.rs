//! Tables on the command line.

use serde_json::json;

use super::did_key;
use crate::cli_delivery::{object, objects, out, run};
use crate::support::{Place, eventually, text};

#[test]
fn cli_a_member_reads_a_table_and_imports_its_list() {
    let office = Place::with_fixed_port();
    let _office_up = office.daemon();
    let shop = Place::with_node();
    let _shop_up = shop.daemon();
    out(&office, "table create prices");
    let input =
        "\u{feff}{\"key\":\"4711\",\"text\":\"4.50\"}\r\n\n{\"key\":\"logo\",\"hex\":\"ff00\"}";
    std::fs::write(office.dir.path().join("input"), input).unwrap();
    assert_eq!(object(&office, "table import prices input")["written"], 2);
    let utf16 = Vec::from_iter(input.encode_utf16().flat_map(u16::to_le_bytes));
    std::fs::write(office.dir.path().join("input"), utf16).unwrap();
    assert_eq!(object(&office, "table import prices input")["written"], 2);
    out(&office, "table put prices 4712 -1");
    let invite = format!("group invite prices {}", did_key(&shop));
    let ticket = object(&office, &invite);
    out(&shop, &format!("group join {}", text(&ticket["ticket"])));
    assert_eq!(out(&shop, "table get prices 4711"), "4.50");
    assert_eq!(out(&shop, "table list prices 47"), "4711  4.50\n4712  -1\n");
    run(&shop, "table delete prices 4711 --json").is_refused(3, "table/not_a_writer");
    run(&shop, "group log prices --json").is_refused(2, "group/is_table");

    out(&office, &format!("{invite} --writer"));
    eventually(|| run(&shop, "table delete prices 4711").code == 0);
    eventually(|| run(&office, "table get prices 4711").code == 1);

    std::fs::write(
        shop.dir.path().join("list"),
        out(&shop, "table list prices --json"),
    )
    .unwrap();
    out(&shop, "table create copy");
    out(&shop, "table import copy list");
    let copied = objects(&shop, "table list copy");
    let values = Vec::from_iter(
        copied
            .iter()
            .map(|entry| json!([entry["key"], entry["text"], entry["hex"]])),
    );
    assert_eq!(
        values,
        [json!(["4712", "-1", null]), json!(["logo", null, "ff00"])]
    );
}
