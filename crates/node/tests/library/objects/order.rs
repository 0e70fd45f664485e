//! Bursts beyond Tokio's cooperative budget, which is 128 operations.

use futures_util::future::try_join_all;
use overlane_node::objects::Object;
use overlane_node::testing;
use tokio::sync::mpsc;

const BURST: u32 = 300;

#[tokio::test]
async fn law_a_burst_of_calls_keeps_its_order_when_it_is_passed_on() {
    let node = testing::node().await.unwrap();
    let objects = node.objects();
    let (log, mut logged) = mpsc::channel(BURST as usize);
    let log = Object::new(log).method("append", async |log, number: u32| {
        Ok(log.send(number).await?)
    });
    let counter = Object::new(objects.export(log).await.unwrap())
        .method("add", async |log, number: u32| {
            Ok(log.notify("append", number).await?)
        });
    let counter = objects.export(counter).await.unwrap();
    try_join_all((0..BURST).map(|number| counter.call::<()>("add", number).into_future()))
        .await
        .unwrap();
    for number in 0..BURST {
        assert_eq!(logged.recv().await, Some(number));
    }
}

#[tokio::test]
async fn law_a_burst_of_posts_keeps_its_order() {
    let node = testing::node().await.unwrap();
    let group = node.create_group("log", &[]).await.unwrap();
    let posts = (0..BURST).map(|number| group.post(vec![number.to_be_bytes().to_vec()]));
    assert!(
        try_join_all(posts)
            .await
            .unwrap()
            .iter()
            .flatten()
            .is_sorted_by_key(|posted| posted.seq.unwrap())
    );
}
