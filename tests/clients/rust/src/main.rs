//! Asks for a decision for each key on standard input. Takes the nodes' comma-separated addresses and a login.

use std::{env, error::Error, io, time::Duration};

use redis::cluster::{ClusterClient, ClusterConnection};

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = env::args().collect();
    let nodes = args[1].split(',').map(|node| format!("redis://{node}"));

    let timeout = Duration::from_millis(200);
    let client = ClusterClient::builder(nodes)
        .username(&args[2])
        .password(&args[3])
        .connection_timeout(timeout)
        .response_timeout(timeout)
        .retries(0)
        .build()?;

    // Without retries, a connection never learns new owners. So only one that has answered is kept.
    let mut kept: Option<ClusterConnection> = None;
    let mut allow = |key: &str| -> redis::RedisResult<Vec<i64>> {
        let mut connection = kept.take().map_or_else(|| client.get_connection(), Ok)?;
        let decision = redis::cmd("RL.ALLOW")
            .arg((key, 10, "1d"))
            .query(&mut connection)?;
        kept = Some(connection);
        Ok(decision)
    };

    for key in io::stdin().lines() {
        match allow(&key?) {
            Ok(decision) => println!("allowed {}", decision[0]),
            Err(error) => println!("error {error}"),
        }
    }
    Ok(())
}
