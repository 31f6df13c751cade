//! `--listen`: HTTP server for health, metrics and a status page.
//!
//! - Read-only: GET and HEAD. No request reaches the controller.
//! - States and texts come from the same functions as those of `kitc status` and `kitc events`.
//! - The cluster is observed only while clients ask, at most once per second. Answers contain the
//!   age of their data.
//! - The server has its own threads and limits, so that clients can slow down only each other.
//! - The page loads nothing from other hosts, and shows all data as text.

mod host_check;
mod listener;
mod live;
mod metrics;
mod metrics_port;
mod page;
mod routes;
mod server;
mod status_cache;

use std::net::SocketAddr;
use std::sync::Arc;

use clap::Args;
use kit_model::{Address, Spec};
use kit_operator::Operator;
pub(crate) use listener::Listener;
pub(crate) use metrics_port::serve_metrics;
use server::{Scope, Server};

use crate::Failure;
use crate::input::arguments::Expected;
use crate::output::progress::write_line;

/// Options of the HTTP server.
#[derive(Default, Args)]
pub(crate) struct Listen {
    /// Serve a read-only status page, /metrics and /healthz at this address
    #[arg(long, value_name = "IP:PORT", requires = "watch", value_parser = address)]
    listen: Option<SocketAddr>,

    /// Allow an address that other machines can reach; the server has no authentication
    #[arg(long, requires = "listen")]
    allow_remote: bool,
}

fn address(text: &str) -> Result<SocketAddr, Expected> {
    text.parse()
        .map_err(|_| Expected("IP:PORT, such as 127.0.0.1:24864 or [::1]:24864"))
}

impl Listen {
    /// Binds the address. Call it first, so that a busy address has no side effects.
    pub(crate) fn bind(&self) -> Result<Option<Listener>, Failure> {
        self.listen
            .map(|address| Listener::bind(address, self.allow_remote))
            .transpose()
    }
}

/// Starts the server and prints its address. The server runs until the returned value is dropped.
pub(crate) fn serve(
    listener: Option<Listener>,
    operator: &Operator,
    spec: &Arc<Spec>,
    members: &[Address],
) -> Result<Option<Server>, Failure> {
    let Some(listener) = listener else {
        return Ok(None);
    };
    let address = listener.address();
    if listener.is_remote() {
        write_line(&format!(
            "warning: everyone who can reach {address} can read the state of {}: there is no authentication and no encryption",
            operator.cluster()
        ));
    }
    let server = Server::start(
        listener,
        Scope::All,
        operator.clone(),
        Arc::clone(spec),
        members.to_vec(),
    )?;
    write_line(&format!("listening on http://{address}/"));
    Ok(Some(server))
}
