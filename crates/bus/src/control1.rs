//! `org.hotspare.Control1`: methods that run `hotspare` commands for callers whom polkit authorises.
//!
//! The bus starts this service on demand, as a process of its own, so no daemon ever waits for a caller or for polkit.

use std::collections::HashMap;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;
use tokio::sync::watch;
use zbus::message::{Flags, Header};

use zbus::{Connection, Variant, fdo, interface};

pub const NAME: &str = "org.hotspare.Control1";
const PATH: &str = "/org/hotspare/Control1";
const POLKIT: &str = "org.freedesktop.PolicyKit1";
/// The service exits after this long without a call.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// The time to dispatch a call that arrived just before the name was released, and to send its reply.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// The control object.
#[derive(Default)]
pub struct Control1 {
    /// The path of the `hotspare` program.
    program: PathBuf,
    /// The number of calls in progress.
    calls: watch::Sender<usize>,
}

#[interface(name = "org.hotspare.Control1")]
impl Control1 {
    /// Moves `group` to node `to`, or to the default successor if `to` is empty.
    #[zbus(out_args("message"))]
    async fn switchover(
        &self,
        group: String,
        to: String,
        #[zbus(header)] header: Header<'_>,
        #[zbus(connection)] bus: &Connection,
    ) -> fdo::Result<(String,)> {
        let to = (!to.is_empty()).then(|| format!("--to={to}"));
        let arguments = ["switchover".into()]
            .into_iter()
            .chain(to)
            .chain(["--".into(), group]);
        self.run(bus, &header, "switchover", arguments.collect())
            .await
    }

    /// Pauses automatic failover.
    #[zbus(out_args("message"))]
    async fn pause(
        &self,
        #[zbus(header)] header: Header<'_>,
        #[zbus(connection)] bus: &Connection,
    ) -> fdo::Result<(String,)> {
        self.run(bus, &header, "pause", vec!["pause".into()]).await
    }

    /// Resumes automatic failover.
    #[zbus(out_args("message"))]
    async fn resume(
        &self,
        #[zbus(header)] header: Header<'_>,
        #[zbus(connection)] bus: &Connection,
    ) -> fdo::Result<(String,)> {
        self.run(bus, &header, "pause", vec!["resume".into()]).await
    }

    /// Puts this node into maintenance.
    #[zbus(out_args("message"))]
    async fn out(
        &self,
        #[zbus(header)] header: Header<'_>,
        #[zbus(connection)] bus: &Connection,
    ) -> fdo::Result<(String,)> {
        self.run(bus, &header, "out", vec!["out".into()]).await
    }

    /// Returns this node from maintenance.
    #[zbus(out_args("message"))]
    async fn back(
        &self,
        #[zbus(header)] header: Header<'_>,
        #[zbus(connection)] bus: &Connection,
    ) -> fdo::Result<(String,)> {
        self.run(bus, &header, "out", vec!["back".into()]).await
    }
}

impl Control1 {
    /// Handles one call, during which the service is not idle.
    async fn run(
        &self,
        bus: &Connection,
        header: &Header<'_>,
        action: &str,
        arguments: Vec<String>,
    ) -> fdo::Result<(String,)> {
        self.calls.send_modify(|count| *count += 1);
        let result = self.execute(bus, header, action, arguments).await;
        self.calls.send_modify(|count| *count -= 1);
        result
    }

    /// Runs `hotspare` if the caller may perform `action`, and returns its output.
    async fn execute(
        &self,
        bus: &Connection,
        header: &Header<'_>,
        action: &str,
        arguments: Vec<String>,
    ) -> fdo::Result<(String,)> {
        let action = format!("org.hotspare.{action}");
        match is_authorised(bus, header, &action).await {
            Ok(true) => {}
            Ok(false) => {
                return Err(fdo::Error::AccessDenied(format!(
                    "polkit does not authorise {action}"
                )));
            }
            Err(error) => {
                return Err(fdo::Error::AccessDenied(format!(
                    "cannot ask polkit about {action}: {error}"
                )));
            }
        }
        let mut command = Command::new(&self.program);
        command.args(arguments).stdin(Stdio::null());
        let result = tokio::task::spawn_blocking(move || command.output())
            .await
            .map_err(std::io::Error::other);
        let output = result
            .flatten()
            .map_err(|error| fdo::Error::Failed(format!("cannot run hotspare: {error}")))?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().replace('\0', "");
        if output.status.success() {
            Ok((text(&output.stdout),))
        } else {
            Err(fdo::Error::Failed(text(&output.stderr)))
        }
    }
}

/// Asks polkit about the sender of a method call. root is always authorised, even if polkit is not installed.
async fn is_authorised(bus: &Connection, header: &Header<'_>, action: &str) -> zbus::Result<bool> {
    let Some(sender) = header.sender().map(|name| name.as_str()) else {
        return Ok(false);
    };
    let (name, path) = (Some("org.freedesktop.DBus"), "/org/freedesktop/DBus");
    if bus
        .call_method(name, path, name, "GetConnectionUnixUser", &sender)
        .await?
        .body()
        .deserialize::<u32>()?
        == 0
    {
        return Ok(true);
    }
    let subject = (
        "system-bus-name",
        HashMap::from([("name", Variant::from(sender))]),
    );
    let may_prompt = u32::from(
        header
            .primary()
            .flags()
            .contains(Flags::ALLOW_INTERACTIVE_AUTH),
    );
    let request = (
        subject,
        action,
        HashMap::<&str, &str>::new(),
        may_prompt,
        "",
    );
    let (path, interface) = (
        "/org/freedesktop/PolicyKit1/Authority",
        "org.freedesktop.PolicyKit1.Authority",
    );
    let reply = bus
        .call_method(
            Some(POLKIT),
            path,
            Some(interface),
            "CheckAuthorization",
            &request,
        )
        .await?;
    let ((authorised, ..),): ((bool, bool, HashMap<String, String>),) =
        reply.body().deserialize()?;
    Ok(authorised)
}

/// Returns when no call has been in progress for `period`.
async fn wait_until_idle(calls: &mut watch::Receiver<usize>, period: Duration) {
    while calls.wait_for(|count| *count == 0).await.is_ok() {
        if !matches!(
            tokio::time::timeout(period, calls.changed()).await,
            Ok(Ok(()))
        ) {
            return;
        }
    }
}

/// Serves the interface until it is idle. `program` is the path of `hotspare`. `stopping` is called before the name is
/// released, so that systemd starts a new process for the next call.
pub fn serve(program: PathBuf, stopping: impl FnOnce()) -> Result<(), Box<dyn std::error::Error>> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?
        .block_on(async {
            let bus = Connection::system().await?;
            let (calls, mut activity) = watch::channel(0);
            bus.object_server()
                .at(PATH, Control1 { program, calls })
                .await?;
            bus.request_name(NAME).await?;
            wait_until_idle(&mut activity, IDLE_TIMEOUT).await;
            stopping();
            bus.release_name(NAME).await?;
            wait_until_idle(&mut activity, DRAIN_TIMEOUT).await;
            Ok(())
        })
}
