//! TiKV's Rust client with default settings. The crate's own tests all choose a keyspace, and so API V2.
use tikv_client::{Key, RawClient, TransactionClient};

fn pd() -> Vec<String> {
    std::env::var("PD_ADDRS").unwrap().split(',').map(String::from).collect()
}

fn keys(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("k{number:05}")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn raw_put_scan_delete() -> tikv_client::Result<()> {
    let client = RawClient::new(pd()).await?;
    client.batch_put(keys(1000).into_iter().map(|key| (key.clone(), key))).await?;
    assert_eq!(client.get("k00007".to_owned()).await?, Some(b"k00007".to_vec()));
    assert_eq!(client.scan(.., 2000).await?.len(), 1000);
    client.delete_range("k00010".to_owned()..).await?;
    assert_eq!(client.scan_keys(.., 2000).await?, keys(10).into_iter().map(Key::from).collect::<Vec<_>>());
    Ok(())
}

/// The client sends all keys of a region in one request.
#[tokio::test(flavor = "multi_thread")]
async fn raw_batch_of_20000_keys() -> tikv_client::Result<()> {
    let client = RawClient::new(pd()).await?;
    client.batch_put(keys(20_000).into_iter().map(|key| (key, "v"))).await?;
    assert_eq!(client.batch_get(keys(20_000)).await?.len(), 20_000);
    client.batch_delete(keys(20_000)).await?;
    assert_eq!(client.batch_get(keys(20_000)).await?.len(), 0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn txn_conflict() -> tikv_client::Result<()> {
    let client = TransactionClient::new(pd()).await?;
    let (mut first, mut second) = (client.begin_pessimistic().await?, client.begin_optimistic().await?);
    first.put("account".to_owned(), "first").await?;
    second.put("account".to_owned(), "second").await?;
    first.commit().await?;
    assert!(second.commit().await.is_err());
    second.rollback().await?;
    let mut reader = client.begin_optimistic().await?;
    assert_eq!(reader.get("account".to_owned()).await?, Some(b"first".to_vec()));
    reader.commit().await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn txn_of_20000_keys() -> tikv_client::Result<()> {
    let client = TransactionClient::new(pd()).await?;
    let mut writer = client.begin_optimistic().await?;
    for key in keys(20_000) {
        writer.put(key, "v").await?;
    }
    writer.commit().await?;
    let mut reader = client.begin_optimistic().await?;
    assert_eq!(reader.batch_get(keys(20_000)).await?.count(), 20_000);
    assert_eq!(reader.scan("k".to_owned().., 30_000).await?.count(), 20_000);
    reader.commit().await?;
    Ok(())
}
