//! The schema registry: its state in `_schemas`, and Confluent's REST API. README.md has the design.
//!
//! ```text
//! Registry::new(host: Arc<dyn Host>) -> Arc<Registry>       no I/O and no thread
//! Registry::call(&self, &Caller, method: &str, path_and_query: &str, body: Option<&str>) -> (u16, String)
//! Registry::catch_up(&self) -> Result<(), String>           blocks; publishes the table if `Host::validates`
//! Registry::follow(self: &Arc<Self>)                        starts the background follower, once; `serve` calls it
//! Registry::serve(self: &Arc<Self>, listener)               takes whatever `http-server` listens with
//! Registry::status(&self) -> Status                         no I/O
//! Registry::stop(&self)                                     ends the follower
//! ```

mod host;
mod status;
mod table;

pub use host::{Caller, Credentials, Host, Permission, ReadOnly};
pub use status::{Counters, Status};
pub use table::{Registration, Table};
