//! An in-process registry with fixed responses, for tests.

use super::Registry;
use registry_client::{Client, Transport};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// Responds by `METHOD PATH`, with the query if such a route exists. A response with `error_code` is an error, and null
/// is an outage.
#[derive(Clone, Default)]
pub(crate) struct Fake(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    routes: BTreeMap<String, Value>,
    writes: Vec<(String, Value)>,
}

impl Fake {
    pub(crate) fn new<'a>(routes: impl IntoIterator<Item = (&'a str, Value)>) -> Fake {
        let fake = Fake::default();
        routes.into_iter().for_each(|(route, response)| fake.set(route, response));
        fake
    }

    pub(crate) fn set(&self, route: &str, response: Value) {
        self.0.lock().unwrap().routes.insert(route.to_owned(), response);
    }

    pub(crate) fn registry(&self) -> Registry {
        Registry { client: Client::new(self.clone()), is_default: true, has_sasl: true, has_token: false }
    }

    /// The requests other than GET so far.
    pub(crate) fn writes(&self) -> Vec<String> {
        self.0.lock().unwrap().writes.iter().map(|it| it.0.clone()).collect()
    }

    /// Their bodies.
    pub(crate) fn bodies(&self) -> Vec<Value> {
        self.0.lock().unwrap().writes.iter().map(|it| it.1.clone()).collect()
    }
}

impl Transport for Fake {
    fn send(&self, method: &str, path_and_query: &str, body: Option<&str>) -> Result<(u16, String), String> {
        let mut state = self.0.lock().unwrap();
        let request = format!("{method} {path_and_query}");
        let route = request.split('?').next().unwrap();
        let body = body.map_or(Value::Null, |it| it.parse().unwrap());
        if route == "PUT /mode" {
            state.routes.insert("GET /mode".to_owned(), body.clone());
        }
        if method != "GET" {
            state.writes.push((request.clone(), body));
        }

        let missing = json!({"error_code": 40401, "message": "Not found"});
        let response = state.routes.get(&request).or(state.routes.get(route)).unwrap_or(&missing);
        if response.is_null() {
            return Err("no response".to_owned());
        }
        let status = response["error_code"].as_u64().map_or(200, |code| u16::try_from(code / 100).unwrap());
        Ok((status, response.to_string()))
    }
}
