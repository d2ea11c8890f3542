//! Tests of the service's thread and of the shards' ports.

use super::store;
use crate::Host;
use std::sync::atomic::Ordering;
use std::sync::mpsc::channel;
use std::time::Duration;
use tiering::request::{Request, Response};

const TIMEOUT: Duration = Duration::from_secs(60);

fn probe() -> Request {
    Request::Probe { cluster_id: "cluster".into() }
}

#[test]
fn a_result_wakes_the_shard_that_requested_it() {
    let dir = tempfile::tempdir().unwrap();
    let (host, service) = Host::new(store(&format!("url=file://{}", dir.path().display()), "").unwrap(), 2);
    let service = std::thread::spawn(move || service.run());
    let (wake, woken) = channel();
    let mut ports = [0, 1].map(|shard| {
        let wake = wake.clone();
        host.port(move || wake.send(shard).unwrap())
    });

    ports[1].submit(7, probe());
    assert_eq!(woken.recv_timeout(TIMEOUT), Ok(1));
    let result = ports[1].poll();
    assert!(matches!(result, Some((7, Ok(Response::Done)))), "{result:?}");
    assert!(ports.iter_mut().all(|port| port.poll().is_none()));
    assert!(host.counters().put.requests.load(Ordering::Relaxed) > 0);

    drop((host, ports));
    service.join().unwrap();
}

#[test]
fn the_service_stops_without_waiting_for_the_bucket() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let settings = format!("url=s3://b endpoint=http://{}", silent.local_addr().unwrap());
    let (host, service) = Host::new(store(&settings, "AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=s").unwrap(), 1);
    let service = std::thread::spawn(move || service.run());

    let (reply, result) = channel();
    host.submit(probe(), move |outcome| reply.send(outcome).unwrap());
    let _connection = silent.accept().unwrap();
    drop(host);
    service.join().unwrap();
    assert!(result.try_recv().is_err(), "the request was abandoned, and did not time out");
}
