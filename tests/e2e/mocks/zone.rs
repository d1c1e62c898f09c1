//! A name server with TXT records, and the webhook that adds and removes them.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Json, Path, State};
use axum::http::HeaderMap;
use hickory_proto::op::Message;
use hickory_proto::rr::rdata::TXT;
use hickory_proto::rr::{RData, Record};
use parking_lot::Mutex;
use tokio::net::{TcpListener, UdpSocket};
use tokio::runtime::Runtime;

type Records = Arc<Mutex<BTreeMap<String, String>>>;

/// Both servers, on loopback ports. They end when it is dropped.
pub struct Zone {
    pub dns: u16,
    pub webhook: u16,
    records: Records,
    _runtime: Runtime,
}

impl Zone {
    pub fn start() -> Self {
        let (runtime, records) = (Runtime::new().unwrap(), Records::default());
        let socket = runtime.block_on(UdpSocket::bind("127.0.0.1:0")).unwrap();
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let (dns, webhook) = (
            socket.local_addr().unwrap().port(),
            listener.local_addr().unwrap().port(),
        );
        let routes = axum::Router::new().route("/{action}", axum::routing::post(change));
        runtime.spawn(axum::serve(listener, routes.with_state(records.clone())).into_future());
        runtime.spawn(answer(socket, records.clone()));
        Self {
            dns,
            webhook,
            records,
            _runtime: runtime,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.records.lock().is_empty()
    }
}

async fn change(
    State(records): State<Records>,
    Path(action): Path<String>,
    headers: HeaderMap,
    Json(record): Json<BTreeMap<String, String>>,
) {
    assert_eq!(headers["authorization"], "Basic ZXZhOnBhc3N3b3Jk");
    match action.as_str() {
        "present" => records
            .lock()
            .insert(record["fqdn"].clone(), record["value"].clone()),
        "cleanup" => records.lock().remove(&record["fqdn"]),
        other => panic!("unknown action {other}"),
    };
}

async fn answer(socket: UdpSocket, records: Records) {
    let mut buffer = [0; 512];
    while let Ok((length, from)) = socket.recv_from(&mut buffer).await {
        let request = Message::from_vec(&buffer[..length]).unwrap();
        let mut response = Message::response(request.id, request.op_code);
        let name = request.queries[0].name().clone();
        if let Some(value) = records.lock().get(&name.to_ascii()) {
            let text = RData::TXT(TXT::try_new([value.as_bytes()].into_iter()).unwrap());
            response.add_answer(Record::from_rdata(name, 0, text));
        }
        response.queries = request.queries;
        socket
            .send_to(&response.to_vec().unwrap(), from)
            .await
            .unwrap();
    }
}
