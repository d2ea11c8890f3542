//! The service that carries out requests against a bucket.

use crate::bucket::Bucket;
use crate::clock::Clock;
use crate::counters::Counters;
use crate::request::{Failure, Request, Response};
use futures_util::future::LocalBoxFuture;
use std::rc::Rc;
use std::sync::Arc;

/// Carries out requests. Clones share their state.
#[derive(Clone)]
pub struct Service {
    _host: (Rc<dyn Bucket>, Rc<dyn Clock>, Arc<Counters>),
}

impl Service {
    /// A service that has made no request yet.
    pub fn new(bucket: Rc<dyn Bucket>, clock: Rc<dyn Clock>, counters: Arc<Counters>) -> Service {
        Service { _host: (bucket, clock, counters) }
    }

    /// Submits a request. The host must poll the future to its end.
    pub fn handle(&self, _request: Request) -> LocalBoxFuture<'static, Result<Response, Failure>> {
        Box::pin(std::future::ready(Err(Failure::Refused("tiered storage is not available".to_owned()))))
    }
}
